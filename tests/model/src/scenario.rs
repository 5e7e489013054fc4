//! The parameters of a model: its bounds and its faults.

use std::collections::BTreeSet;
use std::ops::Range;

/// The bounds of a model, its Byzantine replicas and its disk behaviour.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The Byzantine replicas. The others run the real core.
    pub byzantine: BTreeSet<u32>,
    /// Byzantine replicas use the sequence numbers `1..=sequences`.
    pub sequences: u64,
    /// States in which a correct replica is in a higher view are checked but not expanded.
    pub highest_view: u64,
    /// The messages that Byzantine replicas may send.
    pub lies: Lies,
    /// How often each correct replica's timers may expire.
    pub timeouts: u8,
    /// The correct replicas that may crash and restart, once each.
    pub crashes: BTreeSet<u32>,
    /// Whether SUSPECT messages of correct replicas are delivered.
    pub suspicion: bool,
    /// Whether evidence is delivered to other replicas. It is detected and stored either way.
    pub gossip: bool,
    /// How the driver treats the disk.
    pub driver: Driver,
}

/// The kinds of message that Byzantine replicas may send, to any replica, at any time and any number of times.
#[derive(Clone, Debug, Default)]
pub struct Lies {
    /// PRE-PREPARE for both values at each sequence number, in the views that the sender leads.
    pub pre_prepares: bool,
    /// PREPARE and COMMIT for both values in each of these views.
    pub votes: Range<u64>,
    /// SUSPECT in every view.
    pub suspects: bool,
    /// VIEW-CHANGE for every view up to this one, with and without each certificate that the sender can assemble.
    pub view_changes_to: u64,
    /// NEW-VIEW in the sender's views, from each known quorum of view changes: correct, or with all proposals null.
    pub new_views: bool,
}

/// The way records become durable (R15). All variants but `Sound` are deliberate bugs that the checker must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// On a replica that may crash, each record group becomes durable in a step of its own, and a crash keeps any prefix of
    /// the pending records. On other replicas records are durable at once: disk delay is then equivalent to network delay.
    Sound,
    /// Bug: messages are sent before the records they depend on are durable.
    SendsBeforePersisting,
    /// Bug: a crash loses the journal's pre-prepares, votes and prepared certificates.
    LosesVotes,
}

impl Scenario {
    /// A scenario with silent Byzantine replicas, no crashes, no timeouts, and only view 0 and sequence number 1.
    pub fn new(byzantine: impl IntoIterator<Item = u32>) -> Self {
        Self {
            byzantine: byzantine.into_iter().collect(),
            sequences: 1,
            highest_view: 0,
            lies: Lies::default(),
            timeouts: 0,
            crashes: BTreeSet::new(),
            suspicion: false,
            gossip: false,
            driver: Driver::Sound,
        }
    }
}
