//! Models the Byzantine replicas as the set of all messages they could send in a given state.

use crate::scenario::Scenario;
use crate::table::{MessageId, Table};
use crate::world::{REPLICAS, World};
use pbft_crypto::{Digest, Signature};
use pbft_message::{
    Commit, Message, NULL_DIGEST, NewView, NewViewPlan, PrePrepare, Prepare, PreparedCertificate, ReplicaId, SequenceNumber,
    SignatureList, Signed, View, ViewChange,
};
use std::collections::BTreeMap;

type Certificates = BTreeMap<(View, SequenceNumber, Digest), PreparedCertificate>;

/// The adversary's knowledge. It sees every message of a correct replica as soon as it is sent.
struct Knowledge<'a> {
    world: &'a World,
    scenario: &'a Scenario,
    observed: Vec<&'a Message>,
}

/// Whether seeing this message from a correct replica can enable new Byzantine messages.
pub fn learns_from(message: &Message) -> bool {
    matches!(message, Message::PrePrepare { .. } | Message::Prepare { .. } | Message::ViewChange(_))
}

/// All messages that the adversary can send after observing `observed`.
pub fn lies(world: &World, scenario: &Scenario, table: &mut Table, observed: &[MessageId]) -> Vec<MessageId> {
    let messages: Vec<(u32, Message)> = {
        let observed = observed.iter().map(|id| &table.get(*id).message).collect();
        Knowledge { world, scenario, observed }.messages()
    };
    let mut ids: Vec<MessageId> = messages.iter().filter_map(|(from, message)| table.intern(world, *from, None, message)).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

impl Knowledge<'_> {
    fn messages(&self) -> Vec<(u32, Message)> {
        let mut messages = Vec::new();
        for faulty in self.scenario.byzantine.iter().copied() {
            for view in (0..=self.scenario.highest_view).map(View) {
                self.in_view(faulty, view, &mut messages);
            }
            for target in (1..=self.scenario.lies.view_changes_to).map(View) {
                let changes = self.view_changes(faulty, target).into_iter().map(Message::ViewChange);
                messages.extend(changes.map(|change| (faulty, change)));
            }
            if self.scenario.lies.new_views {
                let views = (1..=self.scenario.highest_view).map(View).filter(|view| self.world.primary(*view) == faulty);
                messages.extend(
                    views.flat_map(|view| self.new_views(faulty, view)).map(|new_view| (faulty, Message::NewView(new_view))),
                );
            }
        }
        messages
    }

    fn in_view(&self, faulty: u32, view: View, messages: &mut Vec<(u32, Message)>) {
        let (signer, replica) = (self.world.signer(faulty), ReplicaId(faulty));
        let primary = self.world.primary(view);
        let lies = &self.scenario.lies;
        if lies.suspects {
            messages.push((faulty, Message::Suspect { view }));
        }
        for sequence in (1..=self.scenario.sequences).map(SequenceNumber) {
            for value in &self.world.values {
                let digest = value.digest();
                let header = PrePrepare { view, sequence, digest, replica: ReplicaId(primary) };
                if lies.pre_prepares && primary == faulty {
                    let header = signer.sign(header).into_inner();
                    messages.push((faulty, Message::PrePrepare { header, body: value.bytes().clone() }));
                }
                if !lies.votes.contains(&view.0) {
                    continue;
                }
                if primary != faulty || self.world.has_fast_path() {
                    let prepare = signer.sign(Prepare { view, sequence, digest, replica }).into_inner();
                    let pre_prepare = self.header_signature(header).unwrap_or(Signature::from_bytes([0; 64]));
                    messages.push((faulty, Message::Prepare { prepare, pre_prepare }));
                }
                messages.push((faulty, Message::Commit(signer.sign(Commit { view, sequence, digest, replica }).into_inner())));
            }
        }
        // Fetching is not modelled, so both batch bodies are always available.
        let bodies = self.world.values.iter().map(|value| (faulty, Message::Body(value.bytes().clone())));
        messages.extend(bodies.filter(|_| view.0 > 0));
    }

    /// The primary's signature on `header`: created if the primary is Byzantine, otherwise copied from an observed message.
    fn header_signature(&self, header: PrePrepare) -> Option<Signature> {
        if self.scenario.byzantine.contains(&header.replica.0) {
            return Some(self.world.signer(header.replica.0).sign(header).signature());
        }
        self.observed.iter().find_map(|message| match message {
            Message::PrePrepare { header: known, .. } if **known == header => Some(known.signature()),
            Message::Prepare { prepare, pre_prepare }
                if (prepare.view, prepare.sequence, prepare.digest) == (header.view, header.sequence, header.digest) =>
            {
                Some(*pre_prepare)
            }
            _ => None,
        })
    }

    /// The prepared certificates that can be assembled from observed votes and Byzantine signatures.
    fn certificates(&self) -> Certificates {
        let mut votes: BTreeMap<(View, SequenceNumber, Digest), BTreeMap<ReplicaId, Signature>> = BTreeMap::new();
        for message in &self.observed {
            if let Message::Prepare { prepare, .. } = message
                && prepare.replica.0 != self.world.primary(prepare.view)
            {
                let key = (prepare.view, prepare.sequence, prepare.digest);
                votes.entry(key).or_default().insert(prepare.replica, prepare.signature());
            }
        }
        for ((view, sequence, digest), signers) in &mut votes {
            let (view, sequence, digest) = (*view, *sequence, *digest);
            for faulty in self.scenario.byzantine.iter().filter(|faulty| self.world.primary(view) != **faulty) {
                let replica = ReplicaId(*faulty);
                let prepare = self.world.signer(*faulty).sign(Prepare { view, sequence, digest, replica });
                signers.insert(replica, prepare.signature());
            }
        }
        let certificate = |(key, signers): ((View, SequenceNumber, Digest), BTreeMap<ReplicaId, Signature>)| {
            let (view, sequence, digest) = key;
            let backups = self.world.quorum() - 1;
            let header = PrePrepare { view, sequence, digest, replica: ReplicaId(self.world.primary(view)) };
            let pre_prepare = self.header_signature(header)?;
            let prepares: SignatureList = signers.into_iter().take(backups).collect();
            (prepares.len() == backups).then_some((key, PreparedCertificate { view, sequence, digest, pre_prepare, prepares }))
        };
        votes.into_iter().filter_map(certificate).collect()
    }

    /// One view change for each way to choose at most one lower-view certificate, and one vote, per sequence number.
    fn view_changes(&self, faulty: u32, target: View) -> Vec<Signed<ViewChange>> {
        let certificates = self.certificates();
        let mut choices: Vec<Vec<PreparedCertificate>> = vec![Vec::new()];
        for sequence in (1..=self.scenario.sequences).map(SequenceNumber) {
            let known: Vec<_> =
                certificates.values().filter(|entry| entry.sequence == sequence && entry.view < target).cloned().collect();
            let views = (0..target.0).map(View).filter(|_| self.world.has_fast_path());
            let votes = |view| {
                self.world.values.iter().map(move |value| PreparedCertificate::reported_vote(view, sequence, value.digest()))
            };
            for entries in [known, views.flat_map(votes).collect()] {
                let longer = choices.iter().flat_map(|choice| {
                    entries.iter().map(|entry| choice.iter().cloned().chain(std::iter::once(entry.clone())).collect())
                });
                let longer: Vec<Vec<PreparedCertificate>> = longer.collect();
                choices.extend(longer);
            }
        }
        let signer = self.world.signer(faulty);
        let change = |prepared| ViewChange { view: target, stable: None, prepared, replica: ReplicaId(faulty) };
        choices.into_iter().map(|prepared| signer.sign(change(prepared)).into_inner()).collect()
    }

    /// For each quorum of view changes that includes the sender's: the correct new view, and one with all proposals null.
    fn new_views(&self, faulty: u32, view: View) -> Vec<Signed<NewView>> {
        let signer = self.world.signer(faulty);
        let mut built = Vec::new();
        for view_changes in self.quorums(faulty, view) {
            let bodies: Vec<&ViewChange> = view_changes.iter().map(|change| &**change).collect();
            let Ok(plan) = NewViewPlan::of(bodies) else { continue };
            let honest: Vec<(SequenceNumber, Digest)> = plan.proposals().collect();
            let null: Vec<_> = honest.iter().map(|(sequence, _)| (*sequence, NULL_DIGEST)).collect();
            let differs = null != honest;
            for proposals in std::iter::once(honest).chain(differs.then_some(null)) {
                let header = |(sequence, digest)| {
                    signer.sign(PrePrepare { view, sequence, digest, replica: ReplicaId(faulty) }).into_inner()
                };
                let pre_prepares = proposals.into_iter().map(header).collect();
                let view_changes = view_changes.clone();
                built.push(signer.sign(NewView { view, view_changes, pre_prepares, replica: ReplicaId(faulty) }).into_inner());
            }
        }
        built
    }

    fn quorums(&self, faulty: u32, view: View) -> Vec<Vec<Signed<ViewChange>>> {
        let mut quorums: Vec<Vec<Signed<ViewChange>>> = vec![Vec::new()];
        for replica in 0..REPLICAS {
            let known = self.known_view_changes(replica, view);
            let with = quorums.iter().flat_map(|chosen| {
                known.iter().map(|change| chosen.iter().cloned().chain(std::iter::once(change.clone())).collect::<Vec<_>>())
            });
            let with: Vec<_> = with.collect();
            if replica == faulty {
                quorums = with;
            } else {
                quorums.extend(with);
            }
        }
        quorums.retain(|chosen| chosen.len() == self.world.quorum());
        quorums
    }

    fn known_view_changes(&self, replica: u32, view: View) -> Vec<Signed<ViewChange>> {
        if self.scenario.byzantine.contains(&replica) {
            return self.view_changes(replica, view);
        }
        let observed = self.observed.iter().filter_map(|message| match message {
            Message::ViewChange(change) if change.replica.0 == replica && change.view == view => Some(change.clone()),
            _ => None,
        });
        observed.take(1).collect()
    }
}
