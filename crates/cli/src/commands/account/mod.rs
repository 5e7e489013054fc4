//! `pbft account`: divides the store among organisations (R28).

mod arguments;
mod list;
mod password;
mod propose;
mod suspend;

pub use arguments::parse_range;

use arguments::{Keys, Rights};
use pbft_command::client_home::ClientOptions;
use pbft_command::failure::Failure;
use pbft_crypto::PublicKey;
use pbft_files::size;
use pbft_message::{ClientId, MAX_NAME_BYTES};
use pbft_process::ExitCode;
use pbft_services::kv::{AccountEdit, Guard, Interval, PolicyEdit, SealedRange, SecretId};
use propose::PolicyOptions;

/// Give each organisation its own keys, ranges and quota.
///
/// The replicas enforce accounts, and enough operators must sign every change. Clients that no account lists belong to the account
/// `default`. Unless the cluster was founded with accounts, it may do everything until `pbft account revoke default --all`.
#[derive(clap::Args)]
pub struct AccountCommand {
    #[command(subcommand)]
    command: AccountSubcommand,
}

#[derive(clap::Subcommand)]
enum AccountSubcommand {
    Create(Create),
    Grant(Grant),
    Revoke(Revoke),
    Suspend(suspend::Suspend),
    Quota(Quota),
    Guard(AddGuard),
    Unguard(Unguard),
    Seal(Seal),
    Unseal(Unseal),
    /// List the accounts with their usage, the guards and the sealed ranges.
    #[command(after_help = "Example:\n  pbft account list --home net/client-0")]
    List(ClientOptions),
    Show(list::Show),
    ResetPassword(password::ResetPassword),
}

/// Create an account.
#[derive(clap::Args)]
#[command(
    after_help = "Example:\n  pbft account create alpha --key alpha.toml --read-write alpha/ --read shared/ --post --home net/operator"
)]
struct Create {
    #[command(flatten)]
    grant: Grant,
    /// The account's share of the store's quota.
    #[arg(long, value_name = "SIZE", default_value = "128MiB", value_parser = size::parse::<u64>)]
    quota: u64,
    /// The most leases that it may have.
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    leases: u64,
}

/// Give an account more clients or rights.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft account grant alpha --read beta/public/ --post --home net/operator\
        \n  pbft account grant alpha --key admin.toml --user root --post --home net/operator")]
struct Grant {
    #[arg(help = format!("The account: up to {MAX_NAME_BYTES} ASCII letters, digits and characters from -_.@"))]
    name: String,
    #[command(flatten)]
    keys: Keys,
    #[command(flatten)]
    rights: Rights,
    #[command(flatten)]
    options: PolicyOptions,
}

/// Take clients or rights from an account. Its data stays.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft account revoke default --all --post --home net/operator\
        \n  pbft account revoke alpha --write shared/ --key SIGNING-KEY --post --home net/operator")]
struct Revoke {
    /// The account.
    name: String,
    /// Revoke the client with this signing key permanently. `pbft account show` lists the keys.
    #[arg(long = "key", value_name = "SIGNING-KEY")]
    keys: Vec<PublicKey>,
    /// Take all rights.
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    rights: Rights,
    #[command(flatten)]
    options: PolicyOptions,
}

/// Set an account's quota or its limit on leases. Above a limit, only growth is refused.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account quota alpha 1GiB --leases 500 --post --home net/operator")]
struct Quota {
    /// The account.
    name: String,
    /// Its share of the store's quota.
    #[arg(value_parser = size::parse::<u64>, required_unless_present = "leases")]
    size: Option<u64>,
    /// The most leases that it may have.
    #[arg(long, value_name = "COUNT")]
    leases: Option<u64>,
    #[command(flatten)]
    options: PolicyOptions,
}

/// Let a range change only with the approval of several accounts; see `pbft joint`.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account guard registry/ --threshold 2 --of alpha,beta,gamma --post --home net/operator")]
struct AddGuard {
    /// A prefix, =KEY for one key, or START..END. A guard on exactly this range is replaced.
    #[arg(value_parser = parse_range)]
    range: Interval,
    /// The number of accounts that must approve.
    #[arg(long = "threshold", value_name = "K")]
    approvals: u32,
    /// The accounts that may approve, separated by commas.
    #[arg(long, value_name = "ACCOUNTS", value_delimiter = ',', required = true)]
    of: Vec<String>,
    /// Make the range append-only: its writers may add new keys without approvals.
    #[arg(long)]
    append: bool,
    #[command(flatten)]
    options: PolicyOptions,
}

/// Remove a guard.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account unguard registry/ --post --home net/operator")]
struct Unguard {
    /// The guard's range, exactly.
    #[arg(value_parser = parse_range)]
    range: Interval,
    #[command(flatten)]
    options: PolicyOptions,
}

/// Let a range hold only encrypted values, or give a sealed range another secret; see `pbft secret`.
///
/// Share the secret with everyone who uses the range first. Values that exist already stay as they are until `pbft secret reseal`.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account seal deals/ --secret ID --contact alpha --post --home net/operator")]
struct Seal {
    /// A prefix, =KEY for one key, or START..END.
    #[arg(value_parser = parse_range)]
    range: Interval,
    /// The ID that `pbft secret create` printed.
    #[arg(long, value_name = "ID")]
    secret: SecretId,
    /// Whom a client without the secret should ask for it: an organisation or an e-mail address.
    #[arg(long, value_name = "NAME")]
    contact: String,
    /// Allow a secret that has sealed another range, or this one before its last change of secret. All its holders can then read both.
    #[arg(long)]
    reuse_secret: bool,
    #[command(flatten)]
    options: PolicyOptions,
}

/// Stop encrypting the new values of a range. Holders of the secret can still read the old ones.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account unseal deals/ --post --home net/operator")]
struct Unseal {
    /// The sealed range, exactly.
    #[arg(value_parser = parse_range)]
    range: Interval,
    #[command(flatten)]
    options: PolicyOptions,
}

impl AccountCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            AccountSubcommand::Create(Create { grant, quota, leases }) => {
                grant.run(vec![AccountEdit::Create, AccountEdit::Quota(quota), AccountEdit::Leases(leases)])
            }
            AccountSubcommand::Grant(grant) => grant.run(Vec::new()),
            AccountSubcommand::Revoke(Revoke { name, keys, all, rights, options }) => {
                let keys = keys.into_iter().map(|key| AccountEdit::RevokeKey(ClientId(key)));
                edit_account(&name, keys.chain(rights.revocations()).chain(all.then_some(AccountEdit::RevokeAll)), &options)
            }
            AccountSubcommand::Quota(Quota { name, size, leases, options }) => {
                edit_account(&name, size.map(AccountEdit::Quota).into_iter().chain(leases.map(AccountEdit::Leases)), &options)
            }
            AccountSubcommand::Guard(AddGuard { range, approvals, of, append, options }) => {
                let guard = Guard { keys: range, accounts: of, threshold: approvals };
                options.run(vec![if append { PolicyEdit::AppendOnly(guard) } else { PolicyEdit::Guard(guard) }])
            }
            AccountSubcommand::Unguard(Unguard { range, options }) => options.run(vec![PolicyEdit::Unguard(range)]),
            AccountSubcommand::Seal(Seal { range, secret, contact, reuse_secret, mut options }) => {
                options.may_reuse_secret = reuse_secret;
                options.run(vec![PolicyEdit::Seal(SealedRange { keys: range, secret, contact })])
            }
            AccountSubcommand::Unseal(Unseal { range, options }) => options.run(vec![PolicyEdit::Unseal(range)]),
            AccountSubcommand::List(options) => list::list(&options),
            AccountSubcommand::Suspend(suspend) => suspend.run(),
            AccountSubcommand::Show(show) => show.run(),
            AccountSubcommand::ResetPassword(reset) => reset.run(),
        }
    }
}

impl Grant {
    /// Proposes the grants, after the `first` edits.
    fn run(self, first: Vec<AccountEdit>) -> ExitCode {
        match self.keys.edits() {
            Ok(keys) => edit_account(&self.name, first.into_iter().chain(keys).chain(self.rights.grants()), &self.options),
            Err(failure) => self.options.client.format.fail(&failure),
        }
    }
}

fn edit_account(name: &str, edits: impl Iterator<Item = AccountEdit>, options: &PolicyOptions) -> ExitCode {
    let edits: Vec<PolicyEdit> = edits.map(|edit| PolicyEdit::Account(name.to_owned(), edit)).collect();
    if edits.is_empty() {
        let message = "there is nothing to change: give --key, --read, --write, --read-write or --compact";
        return options.client.format.fail(&Failure::new(ExitCode::Usage, "Usage", message));
    }
    options.run(edits)
}
