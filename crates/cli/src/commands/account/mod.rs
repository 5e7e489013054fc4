//! `pbft account`: divides the store among organisations (R28).

mod arguments;
mod list;
mod password;
mod propose;
mod suspend;

use super::range_argument::RangeArgument;
use arguments::{Keys, Rights};
use pbft_client::command::client_home::ClientOptions;
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, MAX_NAME_BYTES};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::{AccountEdit, Guard, Interval, PolicyEdit, SealedRange, SecretId};
use pbft_text::size;
pub use propose::PolicyOptions;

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
///
/// A guard on exactly this range is replaced.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account guard registry/ --threshold 2 --of alpha,beta,gamma --post --home net/operator")]
struct AddGuard {
    #[command(flatten)]
    range: RangeArgument,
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

/// Remove a guard. Give exactly its range.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account unguard registry/ --post --home net/operator")]
struct Unguard {
    #[command(flatten)]
    range: RangeArgument,
    #[command(flatten)]
    options: PolicyOptions,
}

/// Let a range hold only encrypted values, or give a sealed range another secret; see `pbft secret`.
///
/// Share the secret with everyone who uses the range first. Values that exist already stay as they are until `pbft secret reseal`.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account seal deals/ --secret ID --contact alpha --post --home net/operator")]
struct Seal {
    #[command(flatten)]
    range: RangeArgument,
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
///
/// Give exactly the sealed range.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft account unseal deals/ --post --home net/operator")]
struct Unseal {
    #[command(flatten)]
    range: RangeArgument,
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
            AccountSubcommand::Revoke(revoke) => edit_account(&revoke.name, revoke.edits(), &revoke.options),
            AccountSubcommand::Quota(Quota { name, size, leases, options }) => {
                let edits = size.map(AccountEdit::Quota).into_iter().chain(leases.map(AccountEdit::Leases));
                edit_account(&name, Ok(edits.collect()), &options)
            }
            AccountSubcommand::Guard(AddGuard { range, approvals, of, append, options }) => edit_range(&range, &options, |keys| {
                let guard = Guard { keys, accounts: of, threshold: approvals };
                if append { PolicyEdit::AppendOnly(guard) } else { PolicyEdit::Guard(guard) }
            }),
            AccountSubcommand::Unguard(Unguard { range, options }) => edit_range(&range, &options, PolicyEdit::Unguard),
            AccountSubcommand::Seal(Seal { range, secret, contact, reuse_secret, mut options }) => {
                options.may_reuse_secret = reuse_secret;
                edit_range(&range, &options, |keys| PolicyEdit::Seal(SealedRange { keys, secret, contact }))
            }
            AccountSubcommand::Unseal(Unseal { range, options }) => edit_range(&range, &options, PolicyEdit::Unseal),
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
        edit_account(&self.name, self.edits(first), &self.options)
    }

    fn edits(&self, mut edits: Vec<AccountEdit>) -> Result<Vec<AccountEdit>, Failure> {
        edits.extend(self.keys.edits()?);
        edits.extend(self.rights.grants()?);
        Ok(edits)
    }
}

impl Revoke {
    fn edits(&self) -> Result<Vec<AccountEdit>, Failure> {
        let mut edits: Vec<AccountEdit> = self.keys.iter().map(|key| AccountEdit::RevokeKey(ClientId(*key))).collect();
        edits.extend(self.rights.revocations()?);
        edits.extend(self.all.then_some(AccountEdit::RevokeAll));
        Ok(edits)
    }
}

fn edit_account(name: &str, edits: Result<Vec<AccountEdit>, Failure>, options: &PolicyOptions) -> ExitCode {
    match edits {
        Ok(edits) if edits.is_empty() => {
            let message = "there is nothing to change: give --key, --read, --write, --read-write or --compact";
            options.client.format.fail(&Failure::new(ExitCode::Usage, "Usage", message))
        }
        Ok(edits) => options.run(edits.into_iter().map(|edit| PolicyEdit::Account(name.to_owned(), edit)).collect()),
        Err(failure) => options.client.format.fail(&failure),
    }
}

fn edit_range(range: &RangeArgument, options: &PolicyOptions, edit: impl FnOnce(Interval) -> PolicyEdit) -> ExitCode {
    match range.keys() {
        Ok(keys) => options.run(vec![edit(keys)]),
        Err(failure) => options.client.format.fail(&failure),
    }
}
