//! The safety properties of the epoch switch, and the reachability properties which show that a test is not vacuous.

/// The batch that the old epoch commits beyond its end is never executed.
pub(crate) const NOTHING_AFTER_THE_END: &str = "nothing after the end";
/// Every other batch that reaches the executor runs, and leads to the same state as at the other replicas.
pub(crate) const SAME_STATE: &str = "same state";
/// The replica switches only to the certified configuration, and forged messages change nothing.
pub(crate) const ONLY_CERTIFIED: &str = "only certified";
/// No vote of the new epoch is persisted or sent before the hand-off is durable.
pub const HAND_OFF_FIRST: &str = "hand-off first";
/// After a durable hand-off or a vote in the new epoch, the replica neither casts a vote nor restarts in the old epoch.
pub(crate) const NO_WAY_BACK: &str = "no way back";
/// The replica never persists or sends two votes for one epoch, message type, view and sequence number, across restarts.
pub const ONE_VOTE: &str = "one vote";
/// The removed replica retires and never votes in the new epoch. The other one never retires.
pub(crate) const ONLY_THE_LEAVER_RETIRES: &str = "only the leaver retires";
/// Each vote is sent in a frame of the epoch in which it was signed.
pub(crate) const FRAMES_NAME_THEIR_EPOCH: &str = "frames name their epoch";
/// No alarm stops the replica from voting.
pub(crate) const NEVER_HALTS: &str = "never halts";

/// Reachable: the replica switches on the hand-off that its own executor builds.
pub const SWITCHES_ON_OWN_HAND_OFF: &str = "switches on its own hand-off";
/// Reachable: the replica switches as soon as a peer's hand-off arrives.
pub const SWITCHES_ON_PEERS_HAND_OFF: &str = "switches on a peer's hand-off";
/// Reachable: the replica switches after a timeout, without the epoch's last batch.
pub const SWITCHES_WITHOUT_LAST_BATCH: &str = "switches without the last batch";
/// Reachable: the executor receives the void batch and skips it.
pub const VOID_BATCH_SKIPPED: &str = "void batch skipped";
/// Reachable: the replica switches, crashes before the hand-off is durable, and restarts in the old epoch.
pub const CRASH_UNDOES_SWITCH: &str = "a crash undoes the switch";
/// Reachable: the replica restarts in the new epoch, or retired.
pub const RESTARTS_AFTER_SWITCH: &str = "restarts after the switch";
/// Reachable: the replica sends a vote in the new epoch.
pub const VOTES_IN_NEW_EPOCH: &str = "votes in the new epoch";
/// Reachable: the replica executes the new epoch's first batch.
pub const EXECUTES_IN_NEW_EPOCH: &str = "executes in the new epoch";
