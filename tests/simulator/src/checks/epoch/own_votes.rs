//! Checks a correct replica's own votes and journal records: each must be justified, and durable before it is used.

use super::Checker;
use crate::checks::invariant::Invariant;
use crate::checks::reference::ReferenceModel;
use crate::checks::votes::{Vote, VoteKind};
use pbft_crypto::Digest;
use pbft_message::{Message, NULL_DIGEST, PrePrepare, SequenceNumber, SignatureList, View};
use pbft_protocol::agreement::{Record, Replica};

impl Checker {
    /// Checks a message that a correct replica sends.
    pub fn sent(&mut self, id: u32, message: &Message, reference: &ReferenceModel) {
        for vote in Vote::in_message(message, id) {
            self.vote(id, vote);
            if vote.kind == VoteKind::PrePrepare {
                if let Message::PrePrepare { header, .. } = message {
                    self.sent_pre_prepare(id, header);
                }
                continue;
            }
            let durable = self.replicas[id as usize].voted.contains(&vote);
            self.expect(durable, Invariant::DurableBeforeSaid, || format!("replica {id} sends {vote:?}, which is not durable"));
            if vote.kind == VoteKind::Prepare {
                let held = vote.digest == NULL_DIGEST || self.replicas[id as usize].durable.bodies.contains(&vote.digest);
                let settled = self.replicas[id as usize].low >= vote.sequence;
                self.expect(held || settled, Invariant::BodiesAreHeld, || {
                    format!("replica {id} prepares {} at {} without its body on the disk", vote.digest.short(), vote.sequence)
                });
            }
        }
        match message {
            Message::Committed { certificate, .. } | Message::Certified(certificate) => self.check_committed(id, certificate),
            Message::Stable(certificate) => self.check_stable(certificate),
            Message::Evidence(evidence) => {
                let durable = self.replicas[id as usize].durable.evidence.contains(&evidence.lie());
                self.expect(durable, Invariant::DurableBeforeSaid, || {
                    format!("replica {id} spreads evidence of {:?}, which is not durable", evidence.lie())
                });
            }
            Message::Pace(pace) => self.sent_pace(id, pace),
            Message::Suspect { view } => self.sent_suspect(id, *view),
            Message::NewView(new_view) => self.opened(id, new_view),
            Message::PrePrepare { header, body } if header.replica.0 == id => self.proposed(id, header, body, reference),
            Message::FetchBody { digest } => self.fetched(id, *digest),
            _ => {}
        }
    }

    /// A proposal may be sent before it is durable, but the fact that the primary opened the view must be durable (R15).
    fn sent_pre_prepare(&mut self, id: u32, header: &PrePrepare) {
        let opened = self.replicas[id as usize].durable.has_opened(header.view);
        self.expect(opened, Invariant::DurableBeforeSaid, || {
            format!("replica {id} proposes in view {} before its opening of the view is durable", header.view)
        });
    }

    /// Checks a message that passed verification: a vote in a correct replica's name must really be that replica's.
    pub fn accepted(&mut self, id: u32, message: &Message) {
        for (signer, vote) in Vote::signed_in(message) {
            if !self.is_correct(signer) {
                continue;
            }
            let signed = self.votes.get(&(signer, vote.kind, vote.view, vote.sequence)) == Some(&vote.digest);
            self.expect(signed, Invariant::NothingForeign, || {
                format!("replica {id} accepts {vote:?} in the name of replica {signer}, who did not sign it in this cluster")
            });
        }
    }

    /// Checks a record that a correct replica asks to make durable.
    pub(super) fn record(&mut self, id: u32, record: &Record, replica: &Replica) {
        let known = &self.replicas[id as usize].known;
        let (view, entered) = (known.view(), known.entered);
        // The step that wrote this record may also have taken the replica to the next epoch.
        let low = if self.is_current(replica) { replica.low_watermark() } else { known.stable };
        match record {
            Record::Prepare(prepare) => {
                self.check_matches_committed(id, prepare.sequence, prepare.digest);
                self.check_own_vote(id, "prepares", (prepare.view, prepare.sequence), (view, entered), low);
                self.check_matches_new_view(id, prepare);
                let accepted =
                    self.replicas[id as usize].known.accepted.contains(&(prepare.view, prepare.sequence, prepare.digest));
                self.expect(accepted, Invariant::DurableBeforeSaid, || {
                    format!(
                        "replica {id} prepares {} at {} without a pre-prepare in its journal",
                        prepare.digest.short(),
                        prepare.sequence
                    )
                });
            }
            Record::Commit(commit) => {
                self.check_matches_committed(id, commit.sequence, commit.digest);
                self.check_own_vote(id, "commits", (commit.view, commit.sequence), (view, entered), low);
                let backed = self.replicas[id as usize].known.prepared.contains(&(commit.sequence, commit.view, commit.digest));
                self.expect(backed, Invariant::CommitNeedsCertificate, || {
                    format!(
                        "replica {id} commits {} in view {} at {} without a certificate",
                        commit.digest.short(),
                        commit.view,
                        commit.sequence
                    )
                });
            }
            Record::PrePrepare(header) if header.replica.0 == id => {
                self.check_matches_committed(id, header.sequence, header.digest);
                self.check_own_vote(id, "proposes", (header.view, header.sequence), (view, entered), low);
            }
            Record::Prepared(certificate) => {
                self.check_prepared(certificate);
                self.check_own_vote_durable(id, VoteKind::Prepare, &certificate.prepares, certificate.view, certificate.sequence);
            }
            Record::Committed(certificate) => {
                self.check_committed(id, certificate);
                let (kind, _) = self.votes_needed_by(certificate);
                self.check_own_vote_durable(id, kind, &certificate.commits, certificate.view, certificate.sequence);
            }
            Record::Stable(certificate) if self.is_start(certificate.sequence) => self.check_stable(certificate),
            Record::Stable(certificate) => {
                let model = &mut self.replicas[id as usize];
                model.replays &= model.executed < certificate.sequence;
                self.check_stable(certificate);
                self.check_own_vote_durable(id, VoteKind::Checkpoint, &certificate.checkpoints, View(0), certificate.sequence);
            }
            Record::Checkpoint(checkpoint) => {
                self.computed(id, checkpoint.sequence, checkpoint.digest);
            }
            Record::ViewChange(change) => {
                self.left_view(id, view, change.view);
                if self.is_current(replica) {
                    self.check_served(change, replica);
                }
                self.check_view_change(id, change);
            }
            Record::NewView(new_view) => {
                self.entered(new_view.view);
                self.check_new_view(id, new_view, if self.is_current(replica) { low } else { SequenceNumber(u64::MAX) });
            }
            _ => {}
        }
    }

    /// Checks that a replica does not vote against a digest that it knows is committed (R6).
    fn check_matches_committed(&mut self, id: u32, sequence: SequenceNumber, digest: Digest) {
        let known = self.replicas[id as usize].known.committed.get(&sequence).copied();
        self.expect(known.is_none_or(|known| known == digest), Invariant::Agreement, || {
            format!("replica {id} votes for {} at {sequence}, although it knows that another digest is committed", digest.short())
        });
    }

    /// Checks that a replica votes only in the view that it last entered, and inside its log window.
    fn check_own_vote(
        &mut self,
        id: u32,
        verb: &str,
        (view, sequence): (View, SequenceNumber),
        (current, entered): (View, View),
        low: SequenceNumber,
    ) {
        self.expect(view >= current && view <= entered, Invariant::NoVoteInALeftView, || {
            format!("replica {id} {verb} {sequence} in view {view}; it requested view {current} and entered view {entered}")
        });
        let before = self.replicas[id as usize].low;
        let inside = sequence > before && sequence <= low.plus(self.genesis.parameters.log_window);
        self.expect(inside, Invariant::VotesInsideTheWindow, || format!("replica {id} {verb} {sequence} with h {low}"));
    }

    /// Checks that a replica counts its own vote in a certificate only once the vote is durable (R15).
    fn check_own_vote_durable(&mut self, id: u32, kind: VoteKind, signers: &SignatureList, view: View, sequence: SequenceNumber) {
        let voted = &self.replicas[id as usize].voted;
        let lowest = Vote::new(kind, view, sequence, Digest::ZERO);
        let found =
            voted.range(lowest..).next().is_some_and(|vote| (vote.kind, vote.view, vote.sequence) == (kind, view, sequence));
        let holds = found || signers.iter().all(|(signer, _)| signer.0 != id);
        self.expect(holds, Invariant::DurableBeforeSaid, || {
            format!("replica {id} counts its own {kind:?} in view {view} at {sequence} before it is durable")
        });
    }
}
