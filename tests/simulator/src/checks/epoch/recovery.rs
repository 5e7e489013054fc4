//! Checks recovery after a restart (R16), and that halted replicas and learners do not vote (R9).

use super::Checker;
use super::state::recovery::Recovery;
use crate::checks::invariant::Invariant;
use crate::checks::records::records_in;
use crate::checks::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{Message, RecoveryResponse, SequenceNumber, Votes};
use pbft_protocol::agreement::{Alarm, NonVotingReason, Record, Replica};
use std::collections::{BTreeMap, BTreeSet};

/// The votes of replica `id` in a recovery response.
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

impl Checker {
    /// Checks that a replica that started from `journal`, or entered this epoch, kept its evidence and queries its peers with a new
    /// nonce.
    pub fn recovery_started(&mut self, id: u32, journal: &[Record], replica: &Replica) {
        let promises = self.promises_in(id, journal);
        let lost = promises.evidence.iter().find(|lie| replica.evidence().iter().all(|evidence| evidence.lie() != **lie)).copied();
        self.expect(lost.is_none(), Invariant::Recovers, || format!("replica {id} restarted without its evidence of {lost:?}"));
        let asked = replica.status().asks;
        let computed = BTreeMap::new();
        let is_learner = replica.non_voting_reason() == Some(NonVotingReason::Learner);
        self.expect(asked.is_some() || is_learner, Invariant::WitnessesBeforeVotes, || {
            format!("replica {id} restarted without asking its peers for its earlier votes")
        });
        let is_new = asked.is_none_or(|asked| self.recovery_nonces.insert((id, asked)));
        self.expect(is_new, Invariant::WitnessesBeforeVotes, || {
            format!("replica {id} reuses the recovery nonce {asked:?}, so old responses could be replayed")
        });
        self.recoveries.insert(id, Recovery { promises, asked, answered: BTreeSet::new(), lost: None, computed });
        self.received.retain(|(receiver, ..), _| *receiver != id);
        self.restore_certified(id, &records_in(journal, self.chain().epoch()), replica);
        self.send_history.forget(id);
    }

    /// Forgets the recovery of a replica that passes over this epoch. It may have halted here before its disk was replaced.
    pub fn epoch_skipped(&mut self, id: u32) {
        self.recoveries.remove(&id);
    }

    /// After a restart, a replica knows only those votes of its peers that are in certificates that it still needs.
    fn restore_certified(&mut self, id: u32, records: &[Record], replica: &Replica) {
        let mut certified = BTreeMap::new();
        for record in records {
            match record {
                Record::Prepared(certificate) if certificate.sequence > replica.low_watermark() => {
                    let vote = Vote::new(VoteKind::Prepare, certificate.view, certificate.sequence, certificate.digest);
                    certified.insert((certificate.sequence, VoteKind::Prepare), (vote, &certificate.prepares));
                }
                Record::Committed(certificate) if certificate.sequence > replica.executed() => {
                    let vote =
                        Vote::new(self.votes_needed_by(certificate).0, certificate.view, certificate.sequence, certificate.digest);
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

    /// Whether the recovered certificate with this vote is still in the log and has not been replaced by a later one.
    fn still_holds(&self, id: u32, vote: &Vote) -> bool {
        let model = &self.replicas[id as usize];
        let mut at_sequence = model.known.prepared.range((vote.sequence, vote.view.next(), Digest::ZERO)..);
        vote.sequence > model.low && at_sequence.next().is_none_or(|later| later.0 != vote.sequence)
    }

    /// Records the votes in a message that a participating replica received.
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

    /// Checks that a correct replica's recovery response reports votes at least as high as those that it received.
    pub fn recovery_response_sent(&mut self, id: u32, to: u32, response: &RecoveryResponse) {
        let reported = votes_of(to, &response.votes);
        let peer_range = (id, to, VoteKind::PrePrepare)..=(id, to, VoteKind::NewView);
        let certified = self.certified.range(peer_range.clone()).filter(|(_, vote)| self.still_holds(id, vote));
        let received = self.received.range(peer_range).chain(certified);
        let is_reported = |received: &Vote| {
            reported.iter().any(|reported| {
                reported.kind == received.kind && (reported.view, reported.sequence) >= (received.view, received.sequence)
            })
        };
        if let Some(hidden) = received.map(|(_, vote)| *vote).find(|vote| !is_reported(vote) && !self.forgers.contains(&to)) {
            self.fail(Invariant::WitnessesTellAll, || format!("the response of replica {id} to replica {to} omits {hidden:?}"));
        }
    }

    /// Records a recovery response that a restarted replica received.
    pub fn recovery_response_received(&mut self, id: u32, from: u32, response: &RecoveryResponse) {
        let Some(recovery) = self.recoveries.get_mut(&id) else { return };
        if recovery.asked == Some(response.asked) {
            recovery.answered.insert(from);
        }
        if recovery.asked.is_some() && recovery.lost.is_none() {
            recovery.lost = votes_of(id, &response.votes).into_iter().find(|vote| recovery.lacks(vote));
        }
    }

    /// Checks new records against the rules for recovering and halted replicas. Returns whether the replica was already halted.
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
        let participates = replica.non_voting_reason().is_none();
        self.expect((!votes && !participates) || has_quorum, Invariant::WitnessesBeforeVotes, || {
            format!("replica {id} {} before a quorum has reported its earlier votes", if votes { "votes" } else { "takes part" })
        });
        self.expect(!votes_halted, Invariant::TheHaltedAreMute, || format!("replica {id} signs a vote after halting"));
        self.expect(written, Invariant::TheHaltedAreMute, || format!("replica {id} halted without recording it in its journal"));
        let halted = matches!(replica.halted(), Some(alarm) if lost.is_none() || !alarm.is_repairable());
        let obeys = lost.is_none() || (halted && !votes);
        self.expect(obeys, Invariant::TheForgetfulHalt, || {
            let state = replica.halted().map_or("keeps running".to_owned(), |alarm: Alarm| alarm.to_string());
            format!("replica {id} was shown its {lost:?}, which its disk has lost, and {}", if votes { "votes" } else { &state })
        });
        self.expect_divergence_noticed(id, replica);
        had_halted
    }

    /// Checks that a replica whose state differs from the certified state has halted (R9).
    fn expect_divergence_noticed(&mut self, id: u32, replica: &Replica) {
        let (Some(stable), Some(recovery)) = (replica.stable_certificate(), self.recoveries.get(&id)) else { return };
        let differs = recovery.computed.get(&stable.sequence).is_some_and(|computed| *computed != stable.digest);
        self.expect(!differs || replica.halted().is_some(), Invariant::TheHaltedAreMute, || {
            format!("replica {id} keeps running although its state at {} differs from the certified state", stable.sequence)
        });
    }

    /// Records the state digest that a faulty but honest replica computed at a checkpoint.
    pub fn computed_after_start(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        if let Some(recovery) = self.recoveries.get_mut(&id) {
            recovery.computed.insert(sequence, digest);
        }
    }

    /// Records that such a replica replaced its state with a fetched one.
    pub fn installed_after_start(&mut self, id: u32) {
        if let Some(recovery) = self.recoveries.get_mut(&id) {
            recovery.computed.clear();
        }
    }

    /// Checks that a replica with a nondeterministic service, but an intact disk, never contradicts its own votes.
    pub fn nondeterministic_sent(&mut self, id: u32, message: &Message) {
        for vote in Vote::in_message(message, id) {
            self.vote(id, vote);
        }
    }

    /// Reports that a replica that halted on divergence passed a batch to its executor.
    pub fn executes_halted(&mut self, id: u32, sequence: SequenceNumber) {
        self.fail(Invariant::TheHaltedAreMute, || {
            format!("replica {id} executes {sequence} after halting because its state diverged")
        });
    }

    /// Checks that a learner sends no vote, wish or heartbeat.
    pub fn learner_sent(&mut self, id: u32, message: &Message) {
        let signs = !Vote::in_message(message, id).is_empty();
        let affects_view = matches!(message, Message::Pace(_) | Message::Suspect { .. } | Message::Heartbeat { .. });
        self.expect(!signs && !affects_view, Invariant::LearnersAreMute, || format!("the learner {id} sends a {}", message.name()));
    }
}
