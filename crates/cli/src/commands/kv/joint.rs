//! `pbft joint`: proposes, reads and approves writes that need several accounts (R29).

use super::access_json::joint_json;
use super::connection::{StoreOptions, with_store};
use super::describe::{proposed_text, state_text};
use super::input::read_text;
use super::register_text::entry_json;
use super::text::{author_text, lease_hex, parse_lease};
use super::txn::parse_joint;
use futures_util::{StreamExt, stream};
use pbft_admin::changes::guard_text;
use pbft_crypto::Digest;
use pbft_kv::{Error, Store};
use pbft_os::ExitCode;
use pbft_os::command::output::{by_ok, print_text, print_warning};
use pbft_services::kv::{
    ApprovedAction, JointError, JointState, JointWrite, LeaseId, REGISTER_STORE_VERSION, RegisterEntry, StoreError,
};
use pbft_text::duration::parse_time;
use serde_json::{Value, json};
use std::path::PathBuf;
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
    #[command(after_help = r#"Examples:
  echo '{"success": [{"op": "delete", "key": "registry/2020/", "prefix": true}]}' | pbft joint propose - --home alpha
  echo '{"success": [{"op": "put", "key": "registry/a", "value": "1"}]}' | pbft joint propose - --home alpha"#)]
    Propose {
        /// The transaction in the JSON of `pbft txn`, with only puts and deletions; `-` reads it from standard input. A deletion can
        /// name a range, with "prefix": true or "to": END.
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
    /// Remove a pending write that this account has proposed, or withdraw its approval of another account's.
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
            JointSubcommand::Propose { file, ttl, options } => match read_text(&file).and_then(|text| parse_joint(&text)) {
                Ok(transaction) => report(&options, async |store| store.propose(transaction, ttl.as_secs()).await),
                Err(failure) => options.client.format.fail(&failure),
            },
            JointSubcommand::List(options) => list(&options),
            JointSubcommand::Show(Selected { id, options }) => report(&options, async |store| store.joint_write(id).await),
            JointSubcommand::Approve { selected, digest } => approve(&selected, digest),
            JointSubcommand::Withdraw(Selected { id, options }) => {
                let done = with_store(&options, async |store| store.withdraw(id).await);
                let output = done.map(|()| (json!({ "ok": true, "id": lease_hex(id) }), ExitCode::Yes));
                let text = format!("this account has withdrawn from joint write {}", lease_hex(id));
                options.client.format.end(output, |_| print_text(&text))
            }
        }
    }
}

fn report(options: &StoreOptions, call: impl AsyncFnOnce(&Store) -> Result<JointWrite, Error>) -> ExitCode {
    let called = with_store(options, async |store| call(store).await.inspect(|_| warn_of_old_store(store)));
    match called {
        Ok(write) => report_write(options, &write),
        Err(failure) => options.client.format.fail(&failure),
    }
}

fn report_write(options: &StoreOptions, write: &JointWrite) -> ExitCode {
    let ok = write.state != JointState::Ran { succeeded: false };
    options.client.format.end(Ok(by_ok(ok, json!({ "ok": ok, "joint_write": joint_json(write) }))), |_| print(write))
}

fn warn_of_old_store(store: &Store) {
    if store.client().chain().head().store_version() < REGISTER_STORE_VERSION {
        print_warning(
            "before store version 5, a suspended key's proposals and approvals still count, and only the history records a joint \
             write: have the operators run pbft change version --service-version 7",
        );
    }
}

/// The result of an approval.
enum Approval {
    Counted(JointWrite),
    /// Another account's approval came first, and has run the joint write.
    TooLate(RegisterEntry),
}

fn approve(Selected { id, options }: &Selected, digest: Digest) -> ExitCode {
    let approval = with_store(options, async |store| match store.approve(*id, digest).await {
        Err(error @ Error::Store(StoreError::Joint(JointError::NotFound))) => {
            store.finished_joint_write(digest).await?.map(Approval::TooLate).ok_or(error)
        }
        approved => approved.inspect(|_| warn_of_old_store(store)).map(Approval::Counted),
    });
    match approval {
        Ok(Approval::Counted(write)) => report_write(options, &write),
        Ok(Approval::TooLate(entry)) => {
            let succeeded = matches!(&entry.action, ApprovedAction::JointWrite(write) if write.succeeded);
            let output = json!({ "ok": succeeded, "already_done": true, "register_entry": entry_json(&entry) });
            options.client.format.end(Ok(by_ok(succeeded, output)), |_| {
                let state = state_text(JointState::Ran { succeeded });
                print_text(&format!(
                    "joint write {}: already done; {state}. See pbft register --entry {}",
                    lease_hex(*id),
                    entry.number
                ));
            })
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
    if !writes.is_empty() {
        warn_of_old_store(store);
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
