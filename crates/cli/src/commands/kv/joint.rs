//! `pbft joint`: proposes, reads and approves writes that need several accounts (R29).

use super::access_json::joint_json;
use super::connection::{StoreOptions, refusal, with_store};
use super::describe::{author_text, proposed_text, state_text};
use super::errors::unexpected;
use super::input::read_text;
use super::text::{lease_hex, parse_lease};
use super::txn;
use crate::membership::policy_text::guard_text;
use futures_util::{StreamExt, stream};
use pbft_crypto::Digest;
use pbft_kv::{Error, Store};
use pbft_node::ExitCode;
use pbft_services::kv::{
    Action, Compare, Condition, JointError, JointState, JointWrite, KeyRange, LeaseId, Operand, Operation, Put, Step, StoreError,
    Target, Transaction,
};
use pbft_toolkit::client_home::parse_time;
use pbft_toolkit::failure::Failure;
use pbft_toolkit::output::{by_ok, print_text};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Propose and approve writes that need several accounts.
///
/// Keys under a guard (see `pbft account guard`) change only in this way. The last approval that a write needs runs it, exactly once.
#[derive(clap::Args)]
pub struct JointCommand {
    #[command(subcommand)]
    command: JointSubcommand,
}

#[derive(clap::Subcommand)]
enum JointSubcommand {
    /// Propose a transaction. If this client may approve it, that counts as its account's approval.
    #[command(after_help = r#"Example:
  echo '{"success": [{"op": "put", "key": "registry/a", "value": "1"}]}' | pbft joint propose - --home alpha"#)]
    Propose {
        /// The transaction in the JSON of `pbft txn`, with only puts and deletions; `-` reads it from standard input.
        file: PathBuf,
        /// The time after which it expires.
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_time)]
        ttl: Duration,
        #[command(flatten)]
        options: StoreOptions,
    },
    /// Show the pending writes that this account has proposed or may approve.
    #[command(after_help = "Example:\n  pbft joint list --home beta")]
    List(StoreOptions),
    /// Say in plain words what a pending write does, and who has approved it.
    #[command(after_help = "Example:\n  pbft joint show ID --home beta")]
    Show(Selected),
    /// Approve a write for this account. The exit code is 1 if it then runs and a comparison fails.
    #[command(after_help = "Example:\n  pbft joint approve ID DIGEST --home beta")]
    Approve {
        #[command(flatten)]
        selected: Selected,
        /// The digest that `pbft joint show` printed, so that you approve exactly what you have read.
        #[arg(value_parser = parse_digest)]
        digest: Digest,
    },
    /// Remove a pending write that this account has proposed.
    #[command(after_help = "Example:\n  pbft joint withdraw ID --home alpha")]
    Withdraw(Selected),
}

#[derive(clap::Args)]
struct Selected {
    /// The joint write, as `pbft joint list` names it.
    #[arg(value_parser = |text: &str| parse_lease(text).or(Err("an ID has up to 16 hexadecimal digits")))]
    id: LeaseId,
    #[command(flatten)]
    options: StoreOptions,
}

impl JointCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            JointSubcommand::Propose { file, ttl, options } => match read_transaction(&file) {
                Ok(transaction) => report(&options, async |store| store.propose(transaction, ttl.as_secs()).await),
                Err(failure) => options.client.format.fail(&failure),
            },
            JointSubcommand::List(options) => list(&options),
            JointSubcommand::Show(Selected { id, options }) => report(&options, async |store| store.joint_write(id).await),
            JointSubcommand::Approve { selected, digest } => {
                report(&selected.options, async |store| store.approve(selected.id, digest).await)
            }
            JointSubcommand::Withdraw(Selected { id, options }) => {
                let done = with_store(&options, async |store| store.withdraw(id).await);
                let output = done.map(|()| (json!({ "ok": true, "id": lease_hex(id) }), ExitCode::Yes));
                options.client.format.end(output, |_| print_text(&format!("joint write {} is withdrawn", lease_hex(id))))
            }
        }
    }
}

fn report(options: &StoreOptions, call: impl AsyncFnOnce(&Store) -> Result<JointWrite, Error>) -> ExitCode {
    match with_store(options, call) {
        Ok(write) => {
            let ok = write.state != JointState::Ran { succeeded: false };
            options.client.format.end(Ok(by_ok(ok, json!({ "ok": ok, "joint_write": joint_json(&write) }))), |_| print(&write))
        }
        Err(failure) => options.client.format.fail(&failure),
    }
}

fn list(options: &StoreOptions) -> ExitCode {
    let writes = match with_store(options, pending) {
        Ok(writes) => writes,
        Err(failure) => return options.client.format.fail(&failure),
    };
    let output = json!({ "ok": true, "joint_writes": writes.iter().map(joint_json).collect::<Vec<Value>>() });
    options.client.format.end(Ok((output, ExitCode::Yes)), |_| {
        if writes.is_empty() { print_text("no joint write is pending") } else { writes.iter().for_each(print) }
    })
}

/// The joint writes that are read at once.
const MAX_CONCURRENT_READS: usize = 16;

async fn pending(store: &Store) -> Result<Vec<JointWrite>, Error> {
    let mut writes = Vec::new();
    let mut reads = stream::iter(store.joint_writes().await?).map(|id| store.joint_write(id)).buffered(MAX_CONCURRENT_READS);
    while let Some(read) = reads.next().await {
        match read {
            // It has ended since it was listed.
            Err(Error::Store(StoreError::Joint(JointError::NotFound))) => {}
            write => writes.push(write?),
        }
    }
    Ok(writes)
}

fn print(write: &JointWrite) {
    let id = lease_hex(write.id);
    print_text(&format!("joint write {id}: {}", state_text(write.state)));
    print_text(&format!("  does:    {}\n  from:    {}", proposed_text(&write.transaction), author_text(&write.author)));
    if matches!(write.state, JointState::Pending { .. }) {
        write.guards.iter().for_each(|guard| print_text(&format!("  needs:   {}", guard_text(guard))));
        print_text(&format!("  approve: pbft joint approve {id} {}", write.digest));
    }
}

fn parse_digest(text: &str) -> Result<Digest, &'static str> {
    serde_json::from_value(json!(text)).or(Err("a digest has 64 hexadecimal digits"))
}

fn read_transaction(file: &Path) -> Result<Transaction, Failure> {
    let Operation::Transaction { compare, success, failure } = txn::parse(&read_text(file)?)? else { return Err(unexpected()) };
    let actions = |steps: Vec<Step>| steps.into_iter().map(action).collect::<Result<Vec<Action>, Failure>>();
    Ok(Transaction {
        conditions: compare.into_iter().map(condition).collect(),
        success: actions(success)?,
        failure: actions(failure)?,
    })
}

fn action(step: Step) -> Result<Action, Failure> {
    match step {
        Step::Put { key, value } => Ok(Action::Put(Put::new(key, value))),
        Step::Delete { key } => Ok(Action::Delete { keys: KeyRange::key(key), previous: false }),
        Step::Get { .. } | Step::Range { .. } => Err(refusal(&JointError::NotOnlyWrites.into())),
    }
}

fn condition(Compare { key, relation, target }: Compare) -> Condition {
    let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let operand = match target {
        Target::Version(number) => Operand::Version(signed(number)),
        Target::CreateRevision(number) => Operand::CreateRevision(signed(number)),
        Target::ModRevision(number) => Operand::ModRevision(signed(number)),
        Target::Value(value) => Operand::Value(value),
    };
    Condition { keys: KeyRange::key(key), relation, operand }
}
