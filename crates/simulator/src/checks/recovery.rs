//! What a replica may do that came back from its disk, as the checker sees it (R16).

use super::checker::Checker;
use super::invariant::Invariant;
use super::promises::Promises;
use super::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{Message, SequenceNumber, Votes, Witness};
use pbft_protocol::agreement::{Alarm, Record, Replica, Silence};
use std::collections::{BTreeMap, BTreeSet};

/// A replica since it came back, honest but for its disk.
#[derive(Clone, Debug)]
pub struct Recovery {
    /// What its disk said, and what it has recorded since.
    promises: Promises,
    /// What it asks with; a learner asks nothing.
    asked: Option<u64>,
    answered: BTreeSet<u32>,
    /// What others showed it that its disk has lost.
    lost: Option<Vote>,
    /// The states that its executor came to since it has the one that it stands on.
    computed: BTreeMap<SequenceNumber, Digest>,
}

/// The highest votes that one replica took from another since it came back.
pub type HighestVotes = BTreeMap<(u32, u32, VoteKind), Vote>;

/// The votes of `id` in what another replica holds.
fn votes_of(id: u32, votes: &Votes) -> Vec<Vote> {
    let Votes { pre_prepare, prepare, commit, checkpoint, view_change, new_view } = votes.clone();
    let header = pre_prepare.map(|header| Message::PrePrepare { header, body: Default::default() });
    let prepare = prepare.map(|prepare| Message::Prepare { pre_prepare: prepare.signature(), prepare });
    let rest = [
        commit.map(Message::Commit),
        checkpoint.map(Message::Checkpoint),
        view_change.map(Message::ViewChange),
        new_view.map(Message::NewView),
    ];
    let messages = [header, prepare].into_iter().chain(rest).flatten();
    messages.flat_map(|message| Vote::signed_in(&message)).filter(|(signer, _)| *signer == id).map(|(_, vote)| vote).collect()
}

impl Recovery {
    /// Whether this vote would stand behind the end of its disk.
    fn lacks(&self, vote: &Vote) -> bool {
        let (view, low) = (self.promises.view(), self.promises.stable);
        let is_known = || self.promises.votes.contains(vote);
        match vote.kind {
            VoteKind::Checkpoint => vote.sequence > low && !is_known(),
            VoteKind::ViewChange => vote.view > view,
            _ if vote.view != view => vote.view > view,
            VoteKind::PrePrepare | VoteKind::NewView => !self.promises.has_opened(view),
            VoteKind::Prepare | VoteKind::Commit => vote.sequence > low && !is_known(),
        }
    }
}

impl Checker {
    /// A replica came back with these records; what others heard of it before may be asked of them.
    pub fn recovery_started(&mut self, id: u32, records: &[Record], replica: &Replica) {
        let promises = Promises::of(id, records);
        let lost = promises.evidence.iter().find(|lie| replica.evidence().iter().all(|evidence| evidence.lie() != **lie)).copied();
        self.expect(lost.is_none(), Invariant::Recovers, || format!("replica {id} comes back without its evidence of {lost:?}"));
        let asked = replica.status().asks;
        let computed = BTreeMap::new();
        let is_learner = replica.silence() == Some(Silence::Learner);
        self.expect(asked.is_some() || is_learner, Invariant::WitnessesBeforeVotes, || {
            format!("replica {id} comes back, and asks nobody what it signed")
        });
        let is_new = asked.is_none_or(|asked| self.recovery_nonces.insert((id, asked)));
        self.expect(is_new, Invariant::WitnessesBeforeVotes, || {
            format!("replica {id} asks with {asked:?}, as at an earlier start: the answers to that are of no use")
        });
        self.recoveries.insert(id, Recovery { promises, asked, answered: BTreeSet::new(), lost: None, computed });
        self.received.retain(|(receiver, ..), _| *receiver != id);
        self.restore_certified(id, records, replica);
        self.send_history.forget(id);
    }

    /// Of others' votes a replica knows after a restart those in the certificates that it still needs.
    fn restore_certified(&mut self, id: u32, records: &[Record], replica: &Replica) {
        let mut certified = BTreeMap::new();
        for record in records {
            match record {
                Record::Prepared(certificate) if certificate.sequence > replica.low_watermark() => {
                    let vote = Vote::new(VoteKind::Prepare, certificate.view, certificate.sequence, certificate.digest);
                    certified.insert((certificate.sequence, VoteKind::Prepare), (vote, &certificate.prepares));
                }
                Record::Committed(certificate) if certificate.sequence > replica.executed() => {
                    let vote = Vote::new(VoteKind::Commit, certificate.view, certificate.sequence, certificate.digest);
                    certified.entry((certificate.sequence, VoteKind::Commit)).or_insert((vote, &certificate.commits));
                }
                _ => {}
            }
        }
        self.certified.retain(|(receiver, ..), _| *receiver != id);
        for (vote, signers) in certified.into_values() {
            self.certified.extend(signers.iter().map(|(signer, _)| ((id, signer.0, vote.kind), vote)));
        }
    }

    /// A certificate that was there after a restart, as long as it has a place in the log and no later one took that.
    fn still_holds(&self, id: u32, vote: &Vote) -> bool {
        let model = &self.replicas[id as usize];
        let mut at_sequence = model.known.prepared.range((vote.sequence, vote.view.next(), Digest::ZERO)..);
        vote.sequence > model.low && at_sequence.next().is_none_or(|later| later.0 != vote.sequence)
    }

    /// A replica that takes part was sent something by another one.
    pub fn received(&mut self, id: u32, message: &Message) {
        if matches!(message, Message::NewView(_)) {
            return;
        }
        for (signer, vote) in Vote::signed_in(message) {
            let known = self.received.entry((id, signer, vote.kind)).or_insert(vote);
            if (known.view, known.sequence) < (vote.view, vote.sequence) {
                *known = vote;
            }
        }
    }

    /// A correct replica tells another one of its votes: no less than it took from it.
    pub fn recovery_response_sent(&mut self, id: u32, to: u32, witness: &Witness) {
        let reported = votes_of(to, &witness.votes);
        let peer_range = (id, to, VoteKind::PrePrepare)..=(id, to, VoteKind::NewView);
        let certified = self.certified.range(peer_range.clone()).filter(|(_, vote)| self.still_holds(id, vote));
        let received = self.received.range(peer_range).chain(certified);
        let is_reported = |received: &Vote| {
            reported.iter().any(|reported| {
                reported.kind == received.kind && (reported.view, reported.sequence) >= (received.view, received.sequence)
            })
        };
        if let Some(hidden) = received.map(|(_, vote)| *vote).find(|vote| !is_reported(vote)) {
            self.fail(Invariant::WitnessesTellAll, || format!("replica {id} does not tell replica {to} of its {hidden:?}"));
        }
    }

    /// A replica that came back is told of its votes.
    pub fn recovery_response_received(&mut self, id: u32, from: u32, witness: &Witness) {
        let Some(recovery) = self.recoveries.get_mut(&id) else { return };
        if recovery.asked == Some(witness.asked) {
            recovery.answered.insert(from);
        }
        if recovery.asked.is_some() && recovery.lost.is_none() {
            recovery.lost = votes_of(id, &witness.votes).into_iter().find(|vote| recovery.lacks(vote));
        }
    }

    /// It wants these records to be made durable. Whether it had halted before.
    pub fn recorded_after_start(&mut self, id: u32, records: &[Record], replica: &Replica) -> bool {
        let quorum = self.genesis.quorum();
        let Some(recovery) = self.recoveries.get_mut(&id) else { return false };
        let has_quorum = recovery.asked.is_none() || recovery.answered.len() + 1 >= quorum;
        let (had_halted, lost) = (recovery.promises.halted, recovery.lost);
        let (mut votes, mut votes_halted) = (false, false);
        for record in records {
            let opens = matches!(record, Record::Opened(view) if !recovery.promises.has_opened(*view));
            let (before, halted) = (recovery.promises.votes.len(), recovery.promises.halted);
            recovery.promises.extend(id, std::slice::from_ref(record));
            let binds = opens || recovery.promises.votes.len() > before;
            votes |= binds;
            votes_halted |= binds && halted;
        }
        let written = replica.halted().is_none() || recovery.promises.halted;
        let participates = replica.silence().is_none();
        self.expect((!votes && !participates) || has_quorum, Invariant::WitnessesBeforeVotes, || {
            format!("replica {id} {} before a quorum has told it what it signed", if votes { "votes" } else { "takes part" })
        });
        self.expect(!votes_halted, Invariant::TheHaltedAreMute, || format!("replica {id} has halted, and signs something"));
        self.expect(written, Invariant::TheHaltedAreMute, || {
            format!("replica {id} has halted, and will not know it after a restart")
        });
        let halted = matches!(replica.halted(), Some(alarm) if lost.is_none() || !alarm.is_repairable());
        let obeys = lost.is_none() || (halted && !votes);
        self.expect(obeys, Invariant::TheForgetfulHalt, || {
            let state = replica.halted().map_or("goes on".to_owned(), |alarm: Alarm| alarm.to_string());
            format!("replica {id} was shown its {lost:?}, which its disk has lost, and {}", if votes { "votes" } else { &state })
        });
        self.expect_divergence_noticed(id, replica);
        had_halted
    }

    /// A replica whose state is not the certified one has halted (R9).
    fn expect_divergence_noticed(&mut self, id: u32, replica: &Replica) {
        let (Some(stable), Some(recovery)) = (replica.stable_certificate(), self.recoveries.get(&id)) else { return };
        let differs = recovery.computed.get(&stable.sequence).is_some_and(|computed| *computed != stable.digest);
        self.expect(!differs || replica.halted().is_some(), Invariant::TheHaltedAreMute, || {
            format!("replica {id} has another state at {} than the certified one, and goes on", stable.sequence)
        });
    }

    /// Its executor came to this state at a checkpoint.
    pub fn computed_after_start(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        if let Some(recovery) = self.recoveries.get_mut(&id) {
            recovery.computed.insert(sequence, digest);
        }
    }

    /// Another state took the place of its own.
    pub fn installed_after_start(&mut self, id: u32) {
        if let Some(recovery) = self.recoveries.get_mut(&id) {
            recovery.computed.clear();
        }
    }

    /// A replica whose service went astray, and whose disk did not, sends a message: it too says one thing only.
    pub fn nondeterministic_sent(&mut self, id: u32, message: &Message) {
        for vote in Vote::in_message(message, id) {
            self.vote(id, vote);
        }
    }

    /// A replica that halted hands a batch to its executor.
    pub fn executes_halted(&mut self, id: u32, sequence: SequenceNumber) {
        self.fail(Invariant::TheHaltedAreMute, || {
            format!("replica {id} has halted because its state is not the certified one, and executes {sequence} on it")
        });
    }

    /// A learner sends a message.
    pub fn learner_sent(&mut self, id: u32, message: &Message) {
        let signs = !Vote::in_message(message, id).is_empty();
        let affects_view = matches!(message, Message::Suspect { .. } | Message::Heartbeat { .. });
        self.expect(!signs && !affects_view, Invariant::LearnersAreMute, || format!("the learner {id} sends a {}", message.name()));
    }
}
