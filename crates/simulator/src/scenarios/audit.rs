//! Audits the journals at the end of a run: the audit must name every replica that voted twice, and no correct one (R17).

use crate::checks::{Invariant, Vote, VoteKind};
use crate::world::World;
use crate::world::process::Process;
use pbft_crypto::Digest;
use pbft_message::{Evidence, Lie, ReplicaId, SequenceNumber, SignatureList, View, codec};
use pbft_protocol::agreement::Record;
use pbft_random::Rng;
use pbft_replica::Audit;
use pbft_storage::Journal;
use std::collections::BTreeMap;

/// The share of records that are altered in a tampered journal.
const TAMPERED_PERCENT: u64 = 5;

impl World {
    /// Audits the journals of the correct replicas.
    pub fn audit(&self) -> Audit {
        let mut audit = Audit::new(self.authenticator.clone());
        for process in self.processes.iter().filter(|process| process.correct) {
            read(process, |bytes| feed(&mut audit, bytes));
        }
        audit
    }

    /// Audits the journals of all replicas, including liars, and adds a copy of some records with one bit flipped.
    fn audit_tampered(&self, mut rng: Rng) -> Audit {
        let mut audit = Audit::new(self.authenticator.clone());
        for process in &self.processes {
            read(process, |bytes| {
                if rng.percent(TAMPERED_PERCENT) {
                    let mut altered = bytes.to_vec();
                    if let Some(byte) = altered.get_mut(rng.below(bytes.len() as u64) as usize) {
                        *byte ^= 1 << rng.below(8);
                    }
                    feed(&mut audit, &altered);
                }
                feed(&mut audit, bytes);
            });
        }
        audit
    }

    /// Audits either the correct replicas' journals or tampered ones. Each run does only one, because reading them is slow.
    pub fn expect_accurate_audit(&mut self) {
        let mut rng = self.rng.clone();
        if rng.percent(50) {
            let audit = self.audit();
            self.expect_no_false_accusation("the journals of the correct replicas", &audit);
            let named: Vec<Lie> = audit.lies().map(Evidence::lie).collect();
            let unnamed = self.contradictions().into_iter().find(|lie| !named.contains(lie));
            self.checker.expect(unnamed.is_none(), Invariant::AuditIsJust, || {
                format!("the journals of the correct replicas prove {unnamed:?}, but the audit names only {named:?}")
            });
        } else {
            self.expect_no_false_accusation("the tampered journals", &self.audit_tampered(rng));
        }
    }

    /// Finds the replicas that signed two digests for one view and sequence number in the correct replicas' journals.
    fn contradictions(&self) -> Vec<Lie> {
        let mut votes: BTreeMap<(ReplicaId, VoteKind, View, SequenceNumber), Digest> = BTreeMap::new();
        let mut lies = Vec::new();
        for process in self.processes.iter().filter(|process| process.correct) {
            read(process, |bytes| {
                let Ok(record) = codec::decode::<Record>(bytes) else { return };
                for (signer, vote) in self.signed_in(&record) {
                    let known = *votes.entry((signer, vote.kind, vote.view, vote.sequence)).or_insert(vote.digest);
                    if known != vote.digest {
                        lies.push((signer, vote.kind.equivocation(), vote.view));
                    }
                }
            });
        }
        lies
    }

    fn signed_in(&self, record: &Record) -> Vec<(ReplicaId, Vote)> {
        let each = |list: &SignatureList, vote: Vote| list.iter().map(|(signer, _)| (*signer, vote)).collect::<Vec<_>>();
        match record {
            Record::PrePrepare(entry) => {
                vec![(entry.replica, Vote::new(VoteKind::PrePrepare, entry.view, entry.sequence, entry.digest))]
            }
            Record::Prepared(entry) => {
                let primary = self.authenticator.genesis().primary(entry.view);
                let proposed = Vote::new(VoteKind::PrePrepare, entry.view, entry.sequence, entry.digest);
                let mut votes = each(&entry.prepares, Vote { kind: VoteKind::Prepare, ..proposed });
                votes.push((primary, proposed));
                votes
            }
            Record::Committed(entry) => each(&entry.commits, Vote::new(VoteKind::Commit, entry.view, entry.sequence, entry.digest)),
            _ => Vec::new(),
        }
    }

    fn expect_no_false_accusation(&mut self, source: &str, audit: &Audit) {
        let accused = audit.lies().map(Evidence::accused).map(|(accused, ..)| accused);
        let diverged = audit.diverged().map(|(replica, _)| replica);
        if let Some(innocent) = accused.chain(diverged).find(|replica| self.checker.is_correct(replica.0)) {
            let lies: Vec<_> = audit.lies().map(Evidence::lie).filter(|(accused, ..)| *accused == innocent).collect();
            self.checker.fail(Invariant::AuditIsJust, || format!("{source} accuse the correct replica {innocent}: {lies:?}"));
        }
    }
}

/// Reads a journal and ignores errors, which other invariants cover.
fn read(process: &Process, mut on_record: impl FnMut(&[u8])) {
    let _ = Journal::read(process.disk.copy(), |_, bytes| on_record(bytes));
}

fn feed(audit: &mut Audit, bytes: &[u8]) {
    if let Ok(record) = codec::decode::<Record>(bytes) {
        audit.read(record);
    }
}

#[cfg(test)]
mod tests {
    use crate::options::Options;
    use crate::plan::Plan;
    use crate::run::run_phases;
    use crate::world::World;
    use std::collections::BTreeSet;

    /// The kinds of lie that the journals prove after a run in which all liars use `strategy`.
    fn proven(strategy: &str, seed: u64) -> BTreeSet<&'static str> {
        let options = Options { lies: vec![strategy.parse().unwrap()], replicas: Some(4), ..Options::default() };
        let plan = Plan::draw(seed, &options);
        let faulty = plan.faulty();
        let mut world = World::new(seed, plan, &[0, 1, 2, 3], |id| faulty.contains(&id), false);
        run_phases(&mut world);
        assert_eq!(world.checker.violation(), None, "seed {seed}");
        let audit = world.audit();
        let checked = audit.lies().map(|lie| {
            assert!(faulty.contains(&lie.accused().0.0));
            world.authenticator.verify_evidence(lie.clone()).unwrap();
            lie.kind().name()
        });
        checked.collect()
    }

    #[test]
    fn r17_an_audit_of_correct_journals_names_each_liar_and_its_lie() {
        for (strategy, kind) in [
            ("equivocate", "two_pre_prepares"),
            ("double-vote", "two_commits"),
            ("double-vote", "two_prepares"),
            ("view-change-liar", "hidden_prepared"),
            ("new-view-liar", "false_new_view"),
            ("poison-batch", "invalid_batch"),
        ] {
            let found = (0..60).find(|seed| proven(strategy, *seed).contains(kind));
            println!("{strategy} {kind} {found:?}");
            assert!(found.is_some(), "no run with {strategy} proves {kind}");
        }
        assert_eq!(proven("mute-primary", 0), BTreeSet::new(), "staying silent is not a provable lie");
    }
}
