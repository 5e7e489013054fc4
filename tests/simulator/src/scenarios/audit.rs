//! Audits the journals at the end of a run: the audit must name every replica that voted twice, and no correct one (R17).

use crate::checks::{Checker, Invariant, Vote, VoteKind, records_in};
use crate::world::World;
use crate::world::process::Process;
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{Evidence, Lie, ReplicaId, SequenceNumber, SignatureList, View, codec};
use pbft_protocol::agreement::Record;
use pbft_replica::Audit;
use pbft_storage::Journal;
use std::collections::BTreeMap;

/// The share of records that are altered in a tampered journal.
const TAMPERED_PERCENT: u64 = 5;

impl World {
    /// Audits the correct replicas' records of one epoch.
    fn audit(&self, checker: &Checker) -> Audit {
        let mut audit = Audit::new(checker.authenticator.clone());
        self.correct_records(checker).for_each(|record| audit.read(record));
        audit
    }

    fn correct_records(&self, checker: &Checker) -> impl Iterator<Item = Record> {
        self.processes.iter().filter(|process| process.correct).flat_map(|process| read(process, checker))
    }

    /// Audits the records of all replicas, including liars, and adds a copy of some with one bit flipped.
    fn audit_tampered(&self, checker: &Checker, mut rng: Rng) -> Audit {
        let mut audit = Audit::new(checker.authenticator.clone());
        for record in self.processes.iter().flat_map(|process| read(process, checker)) {
            if rng.percent(TAMPERED_PERCENT) {
                let mut altered = codec::encode(&record);
                let position = rng.index(altered.len());
                altered[position] ^= 1 << rng.below(8);
                codec::decode(&altered).into_iter().for_each(|altered| audit.read(altered));
            }
            audit.read(record);
        }
        audit
    }

    /// Audits either the correct replicas' journals or tampered ones, in one epoch. A run does no more, because reading them is slow.
    pub fn expect_accurate_audit(&self) {
        let mut rng = self.rng.clone();
        let checker = rng.choose(&self.checkers.0).expect("epoch 0 has a checker");
        if rng.percent(50) {
            let audit = self.audit(checker);
            self.expect_no_false_accusation("the journals of the correct replicas", checker, &audit);
            let named: Vec<Lie> = audit.lies().map(Evidence::lie).collect();
            let unnamed = self.contradictions(checker).into_iter().find(|lie| !named.contains(lie));
            self.verdict.expect(unnamed.is_none(), Invariant::AuditIsJust, || {
                format!("the journals of the correct replicas prove {unnamed:?}, but the audit names only {named:?}")
            });
        } else {
            self.expect_no_false_accusation("the tampered journals", checker, &self.audit_tampered(checker, rng));
        }
    }

    /// Finds the replicas that signed two digests for one view and sequence number in the correct replicas' journals.
    fn contradictions(&self, checker: &Checker) -> Vec<Lie> {
        let mut votes: BTreeMap<(ReplicaId, VoteKind, View, SequenceNumber), Digest> = BTreeMap::new();
        let mut lies = Vec::new();
        for (signer, vote) in self.correct_records(checker).flat_map(|record| Self::signed_in(&record, checker)) {
            let known = *votes.entry((signer, vote.kind, vote.view, vote.sequence)).or_insert(vote.digest);
            if known != vote.digest {
                lies.push((signer, vote.kind.equivocation(), vote.view));
            }
        }
        lies
    }

    fn signed_in(record: &Record, checker: &Checker) -> Vec<(ReplicaId, Vote)> {
        let each = |list: &SignatureList, vote: Vote| list.iter().map(|(signer, _)| (*signer, vote)).collect::<Vec<_>>();
        match record {
            Record::PrePrepare(entry) => {
                vec![(entry.replica, Vote::new(VoteKind::PrePrepare, entry.view, entry.sequence, entry.digest))]
            }
            Record::Prepared(entry) => {
                let primary = checker.authenticator.genesis().primary(entry.view);
                let proposed = Vote::new(VoteKind::PrePrepare, entry.view, entry.sequence, entry.digest);
                let mut votes = each(&entry.prepares, Vote { kind: VoteKind::Prepare, ..proposed });
                votes.push((primary, proposed));
                votes
            }
            Record::Committed(entry) => {
                each(&entry.commits, Vote::new(checker.votes_needed_by(entry).0, entry.view, entry.sequence, entry.digest))
            }
            _ => Vec::new(),
        }
    }

    fn expect_no_false_accusation(&self, source: &str, checker: &Checker, audit: &Audit) {
        let accused = audit.lies().map(Evidence::accused).map(|(accused, ..)| accused);
        let diverged = audit.diverged().map(|(replica, _)| replica);
        if let Some(innocent) = accused.chain(diverged).find(|replica| checker.is_correct(replica.0)) {
            let lies: Vec<_> = audit.lies().map(Evidence::lie).filter(|(accused, ..)| *accused == innocent).collect();
            self.verdict.fail(Invariant::AuditIsJust, || format!("{source} accuse the correct replica {innocent}: {lies:?}"));
        }
    }
}

/// Reads a journal's records of the checker's epoch. It ignores errors, which other invariants cover.
fn read(process: &Process, checker: &Checker) -> Vec<Record> {
    let mut records = Vec::new();
    let _ = Journal::read(process.disk.copy(), |_, bytes| records.extend(codec::decode::<Record>(bytes)));
    records_in(&records, checker.chain().epoch())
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
        assert_eq!(world.verdict.violation(), None, "seed {seed}");
        let audit = world.audit(&world.checkers.0[0]);
        let checked = audit.lies().map(|lie| {
            assert!(faulty.contains(&lie.accused().0.0));
            world.authenticator.verify_evidence(lie.clone()).unwrap();
            lie.kind().name()
        });
        checked.collect()
    }

    #[test]
    #[ignore = "simulates several runs"]
    fn r17_an_audit_of_correct_journals_names_each_liar_and_its_lie() {
        for (strategy, seed, kind) in [
            ("equivocate", 0, "two_pre_prepares"),
            ("double-vote", 0, "two_commits"),
            ("double-vote", 0, "two_prepares"),
            ("view-change-liar", 1, "hidden_prepared"),
            ("new-view-liar", 1, "false_new_view"),
            ("poison-batch", 0, "invalid_batch"),
        ] {
            assert!(proven(strategy, seed).contains(kind), "seed {seed} with {strategy} does not prove {kind}");
        }
        assert_eq!(proven("mute-primary", 0), BTreeSet::new(), "staying silent is not a provable lie");
    }
}
