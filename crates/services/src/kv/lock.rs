//! The steps of etcd's lock recipe, which the library, the gateway and the simulator share.
//!
//! A contender creates a key under its lease. It holds the lock once no key of the queue is older, and until then waits for the
//! deletion of the key directly before its own.

use super::{Action, ActionResult, Command, Condition, Event, KeyRange, Operand, Range, Relation, Sort, SortField, Transaction};
use pbft_message::Blob;

/// A contender's key.
#[derive(Clone, Debug)]
pub struct Ticket {
    /// The key.
    pub key: Blob,
    /// The revision that created it, which is the fencing token. It is 0 before the key exists.
    pub token: u64,
}

/// A contender's place in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It holds the lock.
    First,
    /// It waits for this key.
    Behind(Blob),
    /// Its key has been deleted.
    Lost,
}

impl Ticket {
    /// The condition that the key is still the one that the token names.
    pub fn guard(&self) -> Condition {
        Condition {
            keys: KeyRange::key(&self.key),
            relation: Relation::Equal,
            operand: Operand::CreateRevision(self.token.cast_signed()),
        }
    }

    /// The command that runs an action under the [guard](Self::guard).
    pub fn guarded(&self, action: Action) -> Command {
        Command::Transaction(vec![Transaction { conditions: vec![self.guard()], success: vec![action], failure: Vec::new() }])
    }

    /// The read of the key in `queue` that is directly before the one with `token`.
    pub fn predecessor(queue: KeyRange, token: u64) -> Range {
        Range {
            limit: 1,
            keys_only: true,
            sort: Some(Sort { field: SortField::CreateRevision, descending: true }),
            create_revisions: (0, token.saturating_sub(1)),
            ..Range::new(queue)
        }
    }

    /// The command whose results give the contender's [`Standing`].
    pub fn find_standing(&self, queue: KeyRange) -> Command {
        self.guarded(Action::Range(Self::predecessor(queue, self.token)))
    }

    /// Whether an event may have changed the standing of a contender that waits for `predecessor`.
    pub fn is_woken_by(&self, event: &Event, predecessor: &Blob) -> bool {
        event.entry.is_none() && [predecessor, &self.key].contains(&&event.key)
    }
}

impl Standing {
    /// Reads the results of [`Ticket::find_standing`].
    pub fn of(results: &[ActionResult]) -> Self {
        match results.last() {
            Some(ActionResult::Range(earlier)) => {
                earlier.entries.first().map_or(Self::First, |entry| Self::Behind(entry.key.clone()))
            }
            _ => Self::Lost,
        }
    }
}
