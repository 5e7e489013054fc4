//! Tells the replicas when a gateway's callers compete for the store's time (R19).
//!
//! The replicas see a gateway as one client, and let it use all their time if no other client wants any. The batches of one caller's
//! small writes would then repay the debt of another's large commands, which would run back to back.

use super::Store;
use super::line::Place;
use pbft_services::kv::{COMPETITION_STORE_VERSION, Command};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A command that takes less than this, besides its round trips, keeps nobody waiting for long.
const SLOW_COMMAND: Duration = Duration::from_millis(50);
/// The round trips of an ordered command.
const ROUND_TRIPS: u32 = 2;

impl Store {
    /// Records a call of one of a gateway's callers. If another's command is slow meanwhile, the two compete as clients do.
    #[doc(hidden)]
    pub fn record_call(&self, caller: &Place) {
        self.competition.record_call(Instant::now(), caller);
    }

    /// Runs beside a command of `caller`, and reports the competition if that command is slow.
    pub(super) async fn report_competition(&self, caller: &Place) -> Infallible {
        let began = Instant::now();
        sleep(SLOW_COMMAND).await;
        sleep(self.client.distance().saturating_mul(ROUND_TRIPS)).await;
        self.competition.keep_reporting(caller, began, || self.send_report()).await
    }

    async fn send_report(&self) {
        if self.client.chain().head().store_version() >= COMPETITION_STORE_VERSION {
            // The report has a request of its own, so that it does not wait for the slow command's. The next makes up for a failure.
            let _ = self.send(Command::Compete.encode(), true).await;
        }
    }
}
