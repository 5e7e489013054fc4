//! `pbft ceremony combine`: writes the cluster file of a new cluster, or adds cards to that of a running one.

use super::summary;
use crate::commands::join::current_cluster_file;
use pbft_admin::ceremony::combine::{Access, Cards, Founding};
use pbft_admin::ceremony::profile::Profile;
use pbft_admin::ceremony::service_options::ServiceOptions;
use pbft_admin::ceremony::{Card, CardError, ClusterFile, parse_name};
use pbft_admin::options::{ServiceArguments, profile_parser};
use pbft_kv::state_file::FirstState;
use pbft_message::ROUNDS_PROTOCOL;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{FormatOption, escape_path, print_text};
use pbft_services::kv;
use pbft_text::decode_text;
use std::path::{Path, PathBuf};

/// Combine the organisations' cards into a cluster file, which each of them then adopts.
///
/// Anyone can do this, and need not be trusted. The replicas of a new cluster get their ids in the order of the cards.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft ceremony combine *.card --name registry\
        \n  pbft ceremony combine *.card --name bank --service 'python3 ledger.py'\
        \n  pbft ceremony combine epsilon.card --join alpha/client")]
pub struct Combine {
    /// The files that `pbft ceremony card` wrote.
    #[arg(required = true, value_name = "CARD")]
    cards: Vec<PathBuf>,
    /// Add the cards to the running cluster of this client's or operator's home. Its operators must still admit the new keys.
    #[arg(long, value_name = "HOME")]
    #[arg(conflicts_with_all = ["name", "accounts", "founder_accounts", "open", "test_network", "quota_bytes", "protocol_version"])]
    #[arg(conflicts_with_all = ["service", "state"])]
    join: Option<PathBuf>,
    /// The cluster's name.
    #[arg(long, default_value = "cluster", value_parser = parse_name)]
    name: String,
    /// The network between the replicas, which sets the timers. The default is wan, or with --join that of the home.
    #[arg(long, value_parser = profile_parser())]
    profile: Option<Profile>,
    /// Give each organisation an account from the start, with the keys under NAME/ and shared/, and an equal part of the quota. With
    /// a program, each may read its whole state instead. This is the default.
    #[arg(long)]
    founder_accounts: bool,
    /// Give clients no rights until the operators have signed accounts for them; see `pbft account`.
    #[arg(long)]
    accounts: bool,
    /// Found a cluster without accounts, in which every client may read and erase every key, and any one operator may suspend a client.
    #[arg(long, conflicts_with_all = ["accounts", "founder_accounts"])]
    open: bool,
    /// Found a cluster for trials, in which `pbft byzantine` may run.
    #[arg(long)]
    test_network: bool,
    #[arg(long, value_name = "NAME|COMMAND", default_value = kv::NAME)]
    #[arg(help = format!("{} The file gets only the service's name", pbft_node::built_in::choice_help()))]
    service: String,
    /// Start the program from this file of JSON lines. The cluster file gets its digest, and `pbft service load` sends it later.
    #[arg(long, value_name = "FILE", requires = "service")]
    state: Option<PathBuf>,
    #[command(flatten)]
    service_options: ServiceArguments,
    /// The file to write. It replaces only another cluster file.
    #[arg(long, value_name = "FILE", default_value = ClusterFile::FILE)]
    output: PathBuf,
    #[command(flatten)]
    format: FormatOption,
}

impl Combine {
    pub fn run(self) -> ExitCode {
        self.format.format.end(self.combine().map(|file| (summary::Output::of(&file), ExitCode::Yes)), |output| {
            output.print();
            if let Some(state) = &self.state {
                print_text(&format!("Once the cluster runs, load its state with: pbft service load {}", escape_path(state)));
            }
            print_text(&format!("Send {} to every organisation, for pbft ceremony adopt.", escape_path(&self.output)));
        })
    }

    fn combine(&self) -> Result<ClusterFile, Failure> {
        let cards = self.cards.iter().map(|path| read_card(path)).collect::<Result<Vec<_>, _>>()?;
        let cards = Cards::new(cards)?;
        let file = match &self.join {
            Some(home) => {
                let mut file = current_cluster_file(home)?;
                file.profile = self.profile.unwrap_or(file.profile);
                cards.add_to(&mut file);
                file
            }
            None => {
                let mut founding = self.founding()?;
                let state = self.state.as_deref().map(|path| FirstState::read(path, &founding.service)).transpose()?;
                founding.service_options.first_state = state.as_ref().map(|state| (state.digest, state.version));
                let file = cards.found(founding)?;
                state.map(|state| state.check_fits(file.genesis())).transpose()?;
                file
            }
        };
        file.write(&self.output)?;
        Ok(file)
    }

    fn founding(&self) -> Result<Founding, Failure> {
        let service = pbft_node::built_in::choose(&self.service)?.parameters;
        let is_before_rounds =
            ServiceOptions::from(self.service_options).protocol_version.is_some_and(|version| version < ROUNDS_PROTOCOL);
        let has_store = service.name == kv::NAME || (service.program && !is_before_rounds);
        if !has_store && (self.accounts || self.founder_accounts) {
            let message = format!(
                "accounts apply only to the key-value store (kv) and, from protocol version 4, to programs; not to {:?}",
                service.name
            );
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        let access = if self.open || !has_store {
            Access::Open
        } else if self.accounts && !self.founder_accounts {
            Access::Accounts
        } else {
            Access::FounderAccounts
        };
        Ok(Founding {
            name: self.name.clone(),
            profile: self.profile.unwrap_or(Profile::Wan),
            service,
            access,
            test_network: self.test_network,
            service_options: self.service_options.into(),
        })
    }
}

/// Reads a card from a file, or from standard input if `path` is `-`.
fn read_card(path: &Path) -> Result<Card, Failure> {
    let text = read_input(path, Card::LIMIT).and_then(|bytes| decode_text(&bytes));
    let card = text.map_err(CardError::Read).and_then(|text| Card::parse(&text));
    card.map_err(|error| Failure::configuration(format!("{}: {error}", input_name(path))))
}
