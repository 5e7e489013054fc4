//! Lets clients use the executor's time that nobody else wants, from store version 6 on.
//!
//! Time repays debts slowly enough for the costliest data on a slow replica, which leaves most executors idle. Batches are a better
//! clock, because only a few can be unexecuted at once (R19). So each batch has room for as much work as a request of cheap commands
//! may do anyway, and the room that cheap commands leave repays debts.
//!
//! A small request waits for the whole of a large command. While clients compete, only time repays the debt of such a command.

use super::debts::{ALLOWANCE, Debts, MAX_DEBT};
use pbft_message::ClientId;
use serde::{Deserialize, Serialize};

/// The room for work in each batch.
const BATCH_WORK: u64 = 1024 * ALLOWANCE;
/// The number of puts with ordinary keys that fit into that room.
pub const BATCH_PUTS: usize = 1400;
/// Clients compete for this many microseconds after one's command has followed another's, or after one has reported competition.
const COMPETITION_MICROS: u64 = 500_000;

/// The recent use of the executor. It is part of the replicated state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct Spare {
    /// The work of the cheap commands in the current batch, and of those that were refused as busy.
    cheap_work: u64,
    last_client: Option<ClientId>,
    /// The time for which clients still compete, in microseconds.
    competition: u64,
}

impl Spare {
    /// Records a command that has done this much work.
    pub fn record(&mut self, client: ClientId, units: u64) {
        if units <= ALLOWANCE {
            self.cheap_work = self.cheap_work.saturating_add(units);
        }
        if self.last_client.replace(client).is_some_and(|last| last != client) {
            self.compete();
        }
    }

    /// Begins or prolongs the competition.
    pub const fn compete(&mut self) {
        self.competition = COMPETITION_MICROS;
    }

    /// Repays debts with the room that a batch has left. The next batch has begun `elapsed` microseconds after it.
    pub fn end_batch(&mut self, debts: &mut Debts, elapsed: u64) {
        self.competition = self.competition.saturating_sub(elapsed);
        let room = BATCH_WORK.saturating_sub(std::mem::take(&mut self.cheap_work));
        // Commands that each fit into a batch's room cannot raise a debt above this.
        let max_debt = if self.competition > 0 { MAX_DEBT + BATCH_WORK } else { u64::MAX };
        debts.share_out(room, max_debt);
    }
}
