//! The command that erases deleted and replaced values, and its result (R39).

use super::{Cursor, KeyRange, LeaseId};
use crate::kv::SecretId;
use serde::{Deserialize, Serialize};

/// One step of a purge. Repeat it with each result's cursor, until there is none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    /// The keys whose old values are erased. Their current values stay.
    pub keys: KeyRange,
    /// The current secret of a sealed range that holds all the keys, if only the values that it has not sealed are to be erased.
    pub spared: Option<SecretId>,
    /// The place at which the last step ended, or `None` for the first step.
    pub from: Option<PurgeCursor>,
}

/// The place that a purge has reached. Only the client keeps it, so an abandoned purge leaves no work behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeCursor {
    /// The store's revision at the first step. Values that were replaced later may stay.
    pub(in crate::kv) through: u64,
    pub(in crate::kv) stage: Stage,
}

/// The places in which old values linger, in the order in which a purge passes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) enum Stage {
    History { queue: u32, from: Cursor },
    Map { slot: u32 },
    Results,
}

/// The result of one step of a purge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgeProgress {
    /// The number of values that this step has erased from the history.
    pub versions: u64,
    /// The place from which to continue, or `None` after the last step.
    pub next: Option<PurgeCursor>,
    /// After the last step, a pending joint write that still holds such a value. A purge does not end it.
    pub joint_write: Option<LeaseId>,
}

impl Purge {
    /// Whether the purge concerns a value of one of its keys. The first [`SEALING_OVERHEAD`](crate::kv::SEALING_OVERHEAD) bytes suffice.
    pub(in crate::kv) fn erases(&self, value: &[u8]) -> bool {
        !value.is_empty() && self.spared.is_none_or(|spared| SecretId::of_value(value) != Some(spared))
    }
}
