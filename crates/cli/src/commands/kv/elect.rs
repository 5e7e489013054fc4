//! `pbft elect`: campaigns in an election, or follows its leaders.

use super::connection::{Signals, until_signal, with_signals};
use super::contender::{HolderJson, LeaseOptions, give_up, hold};
use super::stream::Lines;
use super::text::EntryJson;
use pbft_client::command::client_home::ClientOptions;
use pbft_kv::{Election, Error, Store};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::Format;
use pbft_services::kv::StoreError;
use serde_json::json;

/// Campaign in a leader election, or follow its leaders.
///
/// Waits until this candidate leads, prints its key and proposal, and leads until Ctrl-C or SIGTERM. The exit code is 5 if the
/// leadership is lost or its lease cannot be renewed in time.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft elect --home net/client-0 scheduler host-a:8080\
        \n  pbft elect -l scheduler\
        \n  pbft elect -o json -l scheduler")]
pub struct Elect {
    /// The election's name.
    name: String,
    /// The value that observers see while this candidate leads.
    #[arg(required_unless_present = "listen")]
    proposal: Option<String>,
    /// Do not campaign: print the key and proposal of each leader, until Ctrl-C.
    #[arg(short, long, conflicts_with_all = ["proposal", "ttl", "receipt"])]
    listen: bool,
    #[command(flatten)]
    lease: LeaseOptions,
    #[command(flatten)]
    options: ClientOptions,
}

impl Elect {
    pub fn run(self) -> ExitCode {
        let Some(proposal) = &self.proposal else { return until_signal(&self.options, async |store| self.observe(store).await) };
        let ended = with_signals(&self.options, async |store, signals| self.lead(store, signals, proposal).await);
        ended.unwrap_or_else(|failure| self.options.format.fail(&failure))
    }

    async fn lead(&self, store: &Store, signals: &mut Signals, proposal: &str) -> Result<ExitCode, Failure> {
        let campaign = async |lease| Election::new(store, &self.name).campaign(lease, proposal).await;
        let leadership = self.lease.wait_for_turn(store, signals, &self.name, campaign).await?;
        let mut lines = Lines::new();
        if self.options.format == Format::Json {
            lines.json(&json!(HolderJson::from(leadership.lock())));
        } else {
            lines.key(leadership.lock().key());
            lines.value(proposal.as_bytes());
        }
        lines.send().await;
        let code = hold(leadership.lock(), signals, "the leadership").await?;
        give_up(signals, leadership.resign()).await;
        Ok(code)
    }

    async fn observe(&self, store: &Store) -> Result<(), Error> {
        if self.name.is_empty() {
            return Err(StoreError::EmptyKey.into());
        }
        // An observer alone would wait silently for a cluster that cannot be reached.
        store.revision().await?;
        let mut observer = Election::new(store, &self.name).observe();
        loop {
            let (leader, mut lines) = (observer.next().await?, Lines::new());
            match (self.options.format, &leader) {
                (Format::Json, _) => lines.json(&json!({ "ok": true, "leader": leader.as_ref().map(EntryJson::from) })),
                (Format::Table, Some(leader)) => lines.entry(leader),
                (Format::Table, None) => {}
            }
            if !lines.send().await {
                return Ok(());
            }
        }
    }
}
