//! Lets clients use the executor's time that nobody else wants, from store version 6 on.
//!
//! Time repays debts slowly enough for the costliest data on a slow replica, which leaves most executors idle. Batches are a better
//! clock, because only a few can be unexecuted at once (R19). So each batch has room for as much work as a request of cheap commands
//! may do anyway, and the room that cheap commands leave repays debts.
//!
//! A small request waits for the whole of a large command, which is one that exceeds that room. While clients compete, only time
//! repays the debt of such a command.

use super::debts::{ALLOWANCE, Debtor, Debts};
use pbft_message::{ClientId, SequenceNumber};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The room for work in each batch.
const BATCH_WORK: u64 = 1024 * ALLOWANCE;
/// The number of puts with ordinary keys that fit into that room.
pub const BATCH_PUTS: usize = 1400;
/// The duration of a competition, in microseconds. A competition begins with a report, or when two clients' commands are less than
/// this time apart. It lasts as long as the debt of the costliest command, so that it does not end while a rival waits for that
/// command.
const COMPETITION_MICROS: u64 = 1_000_000;

/// The recent use of the executor. It is part of the replicated state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct Spare {
    /// The work of the cheap commands in the current batch, and of those that were refused as busy.
    cheap_work: u64,
    last_client: Option<ClientId>,
    /// The time since that client's command, in microseconds.
    quiet: u64,
    /// The time for which clients still compete, in microseconds.
    competition: u64,
    /// The part of each debt that stems from commands that fit into a batch's room. Time repays the rest first.
    fitting_debts: BTreeMap<Debtor, u64>,
}

impl Spare {
    /// Records a command with its ordinary work and that of its deletions. Each amount leaves a debt unless it is cheap.
    pub fn record(&mut self, client: ClientId, debtor: Debtor, amounts: [u64; 2]) {
        let mut owed = 0_u64;
        for units in amounts {
            let sum = if units <= ALLOWANCE { &mut self.cheap_work } else { &mut owed };
            *sum = sum.saturating_add(units);
        }
        if (1..=BATCH_WORK).contains(&owed) {
            let debt = self.fitting_debts.entry(debtor).or_default();
            *debt = debt.saturating_add(owed);
        }
        let follows_another = self.last_client.replace(client).is_some_and(|last| last != client);
        if follows_another && self.quiet < COMPETITION_MICROS {
            self.compete();
        }
        self.quiet = 0;
    }

    /// Begins or prolongs the competition.
    pub const fn compete(&mut self) {
        self.competition = COMPETITION_MICROS;
    }

    /// Repays the debts up to a batch: first with the room that the previous batch has left, and then with time.
    pub fn repay(&mut self, debts: &mut Debts, sequence: SequenceNumber, time: u64) {
        let Some(elapsed) = debts.time_since_last_batch(sequence, time) else { return debts.repay(sequence, time) };
        self.quiet = self.quiet.saturating_add(elapsed);
        self.competition = self.competition.saturating_sub(elapsed);
        self.share_out_room(debts);
        debts.repay(sequence, time);
        self.fitting_debts.retain(|debtor, fitting| {
            *fitting = debts.of(*debtor).min(*fitting);
            *fitting > 0
        });
    }

    /// Repays the debts with equal shares of the room. The larger debts get what the smaller ones leave.
    fn share_out_room(&mut self, debts: &mut Debts) {
        let mut room = BATCH_WORK.saturating_sub(std::mem::take(&mut self.cheap_work));
        let mut claims: Vec<(u64, Debtor)> = debts.each().map(|(debtor, debt)| (self.repayable(debtor, debt), debtor)).collect();
        claims.sort();
        let mut remaining = claims.len() as u64;
        for (claim, debtor) in claims {
            let share = room.checked_div(remaining).unwrap_or(0).min(claim);
            debts.reduce(debtor, share);
            self.fitting_debts.entry(debtor).and_modify(|fitting| *fitting = fitting.saturating_sub(share));
            room = room.saturating_sub(share);
            remaining = remaining.saturating_sub(1);
        }
    }

    /// The part of a debt that a batch may repay.
    fn repayable(&self, debtor: Debtor, debt: u64) -> u64 {
        match debtor {
            // Expiry delays even a client that is alone, so only time repays it.
            Debtor::Expiry(_) => 0,
            _ if self.competition == 0 => debt,
            _ => self.fitting_debts.get(&debtor).copied().unwrap_or(0),
        }
    }
}
