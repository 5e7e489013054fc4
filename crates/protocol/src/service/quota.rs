//! The capability of a limit on the size of the state.

use serde::{Deserialize, Serialize};

/// Accounts for the resources that the service uses, and keeps its state within the operators' quota.
pub trait Quota {
    /// The first version of the service that has the quota. Earlier ones get no call of [`set_quota`](Self::set_quota).
    fn first_version_with_quota(&self) -> u32;

    /// Sets the quota of the epoch's configuration, in bytes. It is called at the start, after each restore, and at each change of
    /// the configuration, once the version is set.
    fn set_quota(&mut self, bytes: u64);

    /// The size of the state, if this version accounts for it. It is used for metrics and to reclaim space.
    fn usage(&self) -> Option<Usage>;

    /// The total work so far of operations that cost much more than their size suggests, as the bytes of ordinary operations that
    /// would take as long. It brings the next snapshot forward, so that a restart has little to repeat (R9).
    fn extra_replay_bytes(&self) -> u64 {
        0
    }
}

/// The size of a service's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The bytes that count towards the quota.
    pub bytes: u64,
    /// The quota in bytes.
    pub quota: u64,
    /// The bytes of history, which has a budget of its own.
    pub history_bytes: u64,
}
