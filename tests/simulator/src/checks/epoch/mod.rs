//! The checks within one epoch. Each submodule adds those for one topic to the [`Checker`].

mod accusations;
mod batches;
mod bodies;
mod certificates;
mod collusion;
mod execution;
mod inspection;
mod journal;
mod new_view_rule;
mod own_votes;
mod proposals;
mod rate_limits;
mod recovery;
mod signatures;
mod state;
mod suspicions;
mod validity;
mod view_changes;

use super::invariant::Invariant;
use super::promises::Promises;
use super::verdict::Verdict;
use super::votes::{Vote, VoteKind};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Authenticator, Chain, Epoch, Genesis, SequenceNumber, View};
use pbft_protocol::agreement::Limits;
use state::accusations::Observed;
use state::proposals::Proposals;
use state::rate_limits::SendHistory;
use state::recovery::{HighestVotes, Recovery};
use state::suspicions::Suspicions;
use state::view_changes::AcceptedNewView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The checker of each epoch so far.
#[derive(Default)]
pub struct Checkers(pub Vec<Checker>);

impl Checkers {
    pub fn of(&mut self, epoch: Epoch) -> &mut Checker {
        &mut self.0[epoch.0 as usize]
    }

    pub fn newest(&self) -> &Checker {
        self.0.last().expect("epoch 0 has a checker")
    }

    /// The checker of an epoch and the id that a key has in it, if it is a member.
    pub fn with_member(&mut self, epoch: Epoch, key: PublicKey) -> Option<(&mut Checker, u32)> {
        let checker = self.of(epoch);
        let id = checker.chain().head().replica_with(key)?;
        Some((checker, id.0))
    }
}

/// Observes the messages and records of all correct replicas in one epoch, and verifies them against its own independent model.
pub struct Checker {
    /// The genesis as amended for this epoch.
    genesis: Arc<Genesis>,
    replicas: Vec<ReplicaModel>,
    /// The digest that each replica signed for each kind of vote, view and sequence number.
    votes: BTreeMap<(u32, VoteKind, View, SequenceNumber), Digest>,
    /// The digest committed at each sequence number.
    committed: BTreeMap<SequenceNumber, Digest>,
    /// The digest prepared at each sequence number in each view.
    prepared: BTreeMap<(SequenceNumber, View), Digest>,
    /// The lowest view in which each sequence number has a commit certificate.
    committed_in: BTreeMap<SequenceNumber, View>,
    new_views: BTreeMap<View, Vec<AcceptedNewView>>,
    /// The state digest of each stable checkpoint.
    stable: BTreeMap<SequenceNumber, Digest>,
    /// The state digest that correct replicas computed at each checkpoint.
    computed: BTreeMap<SequenceNumber, Digest>,
    observed: Observed,
    send_history: SendHistory,
    suspicions: Suspicions,
    proposals: Proposals,
    limits: Limits,
    /// The state of each replica since its last start, for those that obey recovery responses.
    recoveries: BTreeMap<u32, Recovery>,
    /// The highest votes that each replica received since its last start.
    received: HighestVotes,
    /// The votes in the certificates that each replica recovered from its journal.
    certified: HighestVotes,
    /// The nonces that each replica has used in recovery queries. Each start must use a new one.
    recovery_nonces: BTreeSet<(u32, u64)>,
    /// The replicas that have sent an invalid vote. It may hide their valid ones from a recovery response (R33).
    forgers: BTreeSet<u32>,
    pub authenticator: Authenticator,
    verdict: Verdict,
}

/// The checker's model of one replica.
#[derive(Clone, Debug, Default)]
struct ReplicaModel {
    correct: bool,
    /// The promises in all its records, including those that are not yet durable.
    known: Promises,
    /// The promises in its durable records.
    durable: Promises,
    /// The promises that will remain once the journal starts at the latest compaction point.
    compacted: Option<Promises>,
    /// Every vote that was ever durable. Compaction drops the votes of earlier views from the journal.
    voted: BTreeSet<Vote>,
    view: View,
    low: SequenceNumber,
    executed: SequenceNumber,
    /// The next sequence number to be passed to the executor.
    next: SequenceNumber,
    /// The view in which each recent batch was ordered.
    ordered_in: BTreeMap<SequenceNumber, View>,
    /// The replica has restarted and no checkpoint that it executed has become stable since, so it may still hold every body in its
    /// journal (R9).
    replays: bool,
}

impl ReplicaModel {
    /// A replica that has just entered the newest epoch of `chain`.
    fn new(correct: bool, chain: &Chain) -> Self {
        let (known, durable) = (Promises::at_start(chain), Promises::at_start(chain));
        Self { correct, known, durable, next: SequenceNumber(1), ..Self::default() }
    }
}

impl Checker {
    /// The checker for the authenticator's epoch. `correct` tells for each id whether that replica is correct.
    pub fn new(authenticator: Authenticator, limits: &Limits, correct: impl Iterator<Item = bool>, verdict: Verdict) -> Self {
        let chain = authenticator.chain();
        let mut checker = Self {
            genesis: authenticator.genesis().clone(),
            replicas: correct.map(|correct| ReplicaModel::new(correct, chain)).collect(),
            votes: BTreeMap::new(),
            committed: BTreeMap::new(),
            prepared: BTreeMap::new(),
            committed_in: BTreeMap::new(),
            new_views: BTreeMap::new(),
            stable: BTreeMap::new(),
            computed: BTreeMap::new(),
            observed: Observed::default(),
            send_history: SendHistory::default(),
            suspicions: Suspicions::default(),
            proposals: Proposals::default(),
            limits: limits.clone(),
            recoveries: BTreeMap::new(),
            received: BTreeMap::new(),
            certified: BTreeMap::new(),
            recovery_nonces: BTreeSet::new(),
            forgers: BTreeSet::new(),
            authenticator,
            verdict,
        };
        checker.entered(checker.chain().first_view());
        checker
    }

    pub const fn chain(&self) -> &Chain {
        self.authenticator.chain()
    }

    fn has_fast_path(&self) -> bool {
        self.chain().head().protocol_version() >= 2
    }

    pub fn is_correct(&self, id: u32) -> bool {
        self.replicas.get(id as usize).is_some_and(|replica| replica.correct)
    }

    /// Whether a certificate at this sequence number is the epoch's first, which the previous epoch signed (R22).
    fn is_start(&self, sequence: SequenceNumber) -> bool {
        self.chain().epoch() > Epoch(0) && sequence == self.chain().start()
    }

    fn fail(&self, invariant: Invariant, detail: impl FnOnce() -> String) {
        self.verdict.fail(invariant, detail);
    }

    fn expect(&self, holds: bool, invariant: Invariant, detail: impl FnOnce() -> String) {
        self.verdict.expect(holds, invariant, detail);
    }
}
