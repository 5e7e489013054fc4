//! `pbft organisation`: proposes that a whole organisation leaves, joins, or passes its place to another (R22).

use crate::propose::ProposeOptions;
use crate::session::change_failure;
use pbft_admin::ceremony::{Card, parse_name};
use pbft_admin::changes::{Leaver, OrganisationRequest};
use pbft_crypto::PublicKey;
use pbft_message::ClientId;
use pbft_os::ExitCode;
use std::path::PathBuf;

/// Expel, admit or replace a whole organisation in one change.
///
/// One proposal covers its replica, operator key, clients, gateways and account, and the threshold. It takes effect whole or not at
/// all. Like any change, it needs the signatures of k operators; see `pbft proposal`.
#[derive(clap::Args)]
pub struct OrganisationCommand {
    #[command(subcommand)]
    command: OrganisationSubcommand,
}

#[derive(clap::Subcommand)]
enum OrganisationSubcommand {
    /// Take every power from an organisation. Its data stays in the store.
    ///
    /// The proposal names the sealed ranges whose secrets must change afterwards.
    #[command(after_help = "Example:\n  pbft organisation expel delta --post --home alpha/operator")]
    Expel {
        #[command(flatten)]
        leaver: LeaverArguments,
        /// Let its replica stay for now, for example because the cluster has only four.
        #[arg(long)]
        keep_replica: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Give an organisation all the roles on its card, and an account. Start its replica afterwards.
    ///
    /// The account may use the ranges that all other organisations share, and NAME/ if no other account has ever had that range.
    #[command(after_help = "Example:\
        \n  pbft ceremony card epsilon --address epsilon.example.org:7100\
        \n  pbft ceremony combine epsilon/epsilon.card --join alpha/operator\
        \n  pbft ceremony adopt cluster.toml epsilon   # every organisation, with its own directory\
        \n  pbft organisation admit epsilon/epsilon.card --post --home alpha/operator\
        \n  pbftd start --home epsilon/replica   # once the others have approved")]
    Admit {
        /// The organisation's card, which this home has adopted.
        card: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Expel an organisation and admit another. Start the new replica afterwards.
    ///
    /// The newcomer takes over the replica's id, the account's limits and its place in guards, but not the account's own ranges.
    #[command(after_help = "Example:\
        \n  pbft ceremony card epsilon --address epsilon.example.org:7100\
        \n  pbft ceremony combine epsilon/epsilon.card --join alpha/operator\
        \n  pbft ceremony adopt cluster.toml epsilon   # every organisation, with its own directory\
        \n  pbft organisation replace delta --with epsilon/epsilon.card --post --home alpha/operator\
        \n  pbftd start --home epsilon/replica   # once the others have approved")]
    Replace {
        #[command(flatten)]
        leaver: LeaverArguments,
        /// The newcomer's card, which this home has adopted.
        #[arg(long, value_name = "CARD")]
        with: PathBuf,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(clap::Args)]
struct LeaverArguments {
    /// The organisation's name, as shown by `pbft member list`.
    #[arg(value_parser = parse_name)]
    name: String,
    /// Also retire this account, which has neither the organisation's name nor a client from its card. May be repeated.
    #[arg(long = "account", value_name = "NAME")]
    accounts: Vec<String>,
    /// Also revoke this client, which is neither on the organisation's card nor in its accounts. May be repeated.
    #[arg(long = "key", value_name = "SIGNING-KEY")]
    keys: Vec<PublicKey>,
}

#[derive(clap::Args)]
struct Options {
    /// The number of signatures that later changes need. By default, the same share of the operators must sign, rounded up.
    #[arg(long, value_name = "K")]
    threshold: Option<u32>,
    #[command(flatten)]
    propose: ProposeOptions,
}

impl LeaverArguments {
    fn into_leaver(self, keeps_replica: bool) -> Leaver {
        let clients = self.keys.into_iter().map(ClientId).collect();
        Leaver { name: self.name, accounts: self.accounts, clients, keeps_replica }
    }
}

impl OrganisationCommand {
    pub fn run(self) -> ExitCode {
        let (leaver, card, options) = match self.command {
            OrganisationSubcommand::Expel { leaver, keep_replica, options } => {
                (Some(leaver.into_leaver(keep_replica)), None, options)
            }
            OrganisationSubcommand::Admit { card, options } => (None, Some(card), options),
            OrganisationSubcommand::Replace { leaver, with, options } => (Some(leaver.into_leaver(false)), Some(with), options),
        };
        options.propose.run_with_cluster(async |chain, session| {
            let request = OrganisationRequest {
                leaver,
                newcomer: card.as_deref().map(Card::read).transpose()?,
                threshold: options.threshold,
                configured_addresses: options.propose.client.addresses()?,
            };
            session.plan_organisation(&request, chain).await.map_err(|error| change_failure(&session.client, error))
        })
    }
}
