//! Offline audit that compares journals to find Byzantine replicas (R17).

use pbft_message::{
    Authenticator, Evidence, Invalid, Lie, ReplicaId, SequenceNumber, Statement, StatementKey, StatementKind, Verified, View,
};
use pbft_protocol::agreement::Record;
use std::collections::{BTreeMap, BTreeSet};

/// Finds replicas that signed conflicting statements, and produces the evidence.
///
/// It compares the votes in several journals, including the signatures inside certificates, view changes and new views. The
/// journals need not be trusted, because signatures are verified before any replica is accused. Memory holds one statement per
/// signer, kind, view and sequence number.
#[derive(Debug)]
pub struct Audit {
    authenticator: Authenticator,
    /// The first statement seen for each key. Its signature is verified only when a different statement has the same key.
    statements: BTreeMap<StatementKey, Statement>,
    lies: BTreeMap<Lie, Verified<Evidence>>,
    diverged: BTreeSet<(ReplicaId, SequenceNumber)>,
}

impl Audit {
    /// Creates an empty audit.
    pub fn new(authenticator: Authenticator) -> Self {
        Self { authenticator, statements: BTreeMap::new(), lies: BTreeMap::new(), diverged: BTreeSet::new() }
    }

    /// Adds a record of the authenticator's epoch, from any replica's journal. [`EpochCursor`](crate::EpochCursor) tells the epoch.
    pub fn read(&mut self, record: Record) {
        let genesis = self.authenticator.genesis().clone();
        match record {
            Record::PrePrepare(header) => self.compare(Statement::PrePrepare(header)),
            Record::Prepare(prepare) => self.compare(Statement::Prepare(prepare)),
            Record::Commit(commit) => self.compare(Statement::Commit(commit)),
            Record::Checkpoint(checkpoint) => self.compare(Statement::Checkpoint(checkpoint)),
            Record::Prepared(certificate) => self.compare_all(certificate.statements(&genesis)),
            Record::Committed(certificate) => self.compare_all(certificate.votes(&genesis)),
            Record::Stable(certificate) => self.compare_all(certificate.statements()),
            Record::ViewChange(change) => self.compare_all(change.statements(&genesis)),
            Record::NewView(new_view) => {
                self.compare_all(new_view.statements(&genesis));
                if new_view.follows() == Ok(false) {
                    self.accuse(Evidence::FalseNewView(Box::new(new_view)));
                }
            }
            Record::Evidence(evidence) => {
                self.compare_all(evidence.statements());
                self.accuse(evidence);
            }
            Record::Opened(_) | Record::Body(_) | Record::Halted(_) | Record::Learner | Record::Repair | Record::Repaired => {}
            Record::HandOff(_) | Record::PastEvidence(..) | Record::FastPath | Record::Withdrawn(_) => {}
        }
    }

    /// The verified evidence, one item per replica, kind of fault and view.
    pub fn lies(&self) -> impl Iterator<Item = &Evidence> {
        self.lies.values().map(|evidence| &**evidence)
    }

    /// The replicas that signed two different states for one checkpoint. This shows divergence, not Byzantine behaviour.
    pub fn diverged(&self) -> impl Iterator<Item = (ReplicaId, SequenceNumber)> {
        self.diverged.iter().copied()
    }

    /// The number of distinct statements compared.
    pub fn statements(&self) -> usize {
        self.statements.len()
    }

    fn compare_all(&mut self, statements: impl IntoIterator<Item = Statement>) {
        statements.into_iter().for_each(|statement| self.compare(statement));
    }

    fn compare(&mut self, statement: Statement) {
        let key = statement.key();
        if self.authenticator.genesis().replica(key.signer).is_none() {
            return;
        }
        if let Some(known) = self.statements.get(&key)
            && (*known == statement || !self.replaces(&known.clone(), &statement))
        {
            return;
        }
        self.find_hidden_prepared(&statement);
        self.statements.insert(key, statement);
    }

    /// Whether `statement` should replace `known`, which is the case if `known` is forged. If both are authentic and conflict,
    /// records the evidence or the divergence.
    fn replaces(&mut self, known: &Statement, statement: &Statement) -> bool {
        if self.check(known).is_err() {
            return true;
        }
        if known.contradicts(statement) && self.check(statement).is_ok() {
            let key = known.key();
            match Evidence::between(known, statement) {
                Some(evidence) => self.accuse(evidence),
                None => drop(self.diverged.insert((key.signer, key.sequence))),
            }
        }
        false
    }

    fn check(&self, statement: &Statement) -> Result<(), Invalid> {
        self.authenticator.verify_statement(statement)
    }

    /// Looks for a view change that omits a batch for which its sender had sent a commit. Either may be read first (R17 b).
    fn find_hidden_prepared(&mut self, statement: &Statement) {
        let hidden: Vec<Evidence> = match statement {
            Statement::Commit(commit) => {
                let later = self.statements_by(commit.replica, StatementKind::ViewChange, commit.view.next(), View(u64::MAX));
                later.filter_map(|change| Evidence::between(statement, change)).collect()
            }
            Statement::ViewChange(change) => {
                let before = View(change.view.0.saturating_sub(1));
                let commits = self.statements_by(change.replica, StatementKind::Commit, View(0), before);
                commits.filter_map(|commit| Evidence::between(commit, statement)).collect()
            }
            _ => return,
        };
        hidden.into_iter().for_each(|evidence| self.accuse(evidence));
    }

    /// The statements of one signer and kind in the views `from..=to`.
    fn statements_by(&self, signer: ReplicaId, kind: StatementKind, from: View, to: View) -> impl Iterator<Item = &Statement> {
        let key = |view, sequence| StatementKey { signer, kind, view, sequence };
        let range = key(from, SequenceNumber::GENESIS)..=key(to.max(from), SequenceNumber(u64::MAX));
        self.statements.range(range).map(|(_, statement)| statement)
    }

    /// Records the evidence if it verifies on its own.
    fn accuse(&mut self, evidence: Evidence) {
        let lie = evidence.lie();
        if self.lies.contains_key(&lie) {
            return;
        }
        if let Ok(evidence) = self.authenticator.verify_evidence(evidence) {
            self.lies.insert(lie, evidence);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::{
        Checkpoint, Commit, CommitCertificate, EvidenceKind, NEWEST_PROTOCOL, Prepare, ReplicaEntry, Signed, Signer, ViewChange,
    };
    use pbft_samples::first_genesis;
    use std::sync::Arc;

    fn key(number: u8) -> SecretKey {
        SecretKey::from_seed(&[number; 32])
    }

    fn authenticator() -> Authenticator {
        let replica = |number: u8| ReplicaEntry { signing_key: key(number).public(), transport_key: key(number | 128).public() };
        let mut genesis = first_genesis("audit", (0..4).map(replica).collect());
        genesis.set_protocol_version(NEWEST_PROTOCOL);
        Authenticator::new(Arc::new(genesis))
    }

    fn digest(name: &str) -> Digest {
        Digest::of(name, &[])
    }

    /// Replica 3's commit, signed with the key of `signer`.
    fn commit(signer: u8, view: u64, name: &str) -> Signed<Commit> {
        let body = Commit { view: View(view), sequence: SequenceNumber(5), digest: digest(name), replica: ReplicaId(3) };
        Signer::new(ReplicaId(3), *authenticator().domain(), key(signer)).sign(body).into_inner()
    }

    fn checkpoint(signer: u8, name: &str) -> Record {
        let body = Checkpoint { sequence: SequenceNumber(64), digest: digest(name), replica: ReplicaId(3) };
        Record::Checkpoint(Signer::new(ReplicaId(3), *authenticator().domain(), key(signer)).sign(body).into_inner())
    }

    fn hiding_view_change() -> Record {
        let body = ViewChange { view: View(2), stable: None, prepared: vec![], replica: ReplicaId(3) };
        Record::ViewChange(Signer::new(ReplicaId(3), *authenticator().domain(), key(3)).sign(body).into_inner())
    }

    fn audited(records: impl IntoIterator<Item = Record>) -> Audit {
        let mut audit = Audit::new(authenticator());
        records.into_iter().for_each(|record| audit.read(record));
        audit
    }

    fn kinds(audit: &Audit) -> Vec<EvidenceKind> {
        assert!(audit.lies().all(|lie| lie.accused().0 == ReplicaId(3)));
        audit.lies().map(Evidence::kind).collect()
    }

    #[test]
    fn r17_conflicting_commits_are_found_inside_certificates_and_after_forgeries() {
        let [forged, first, second] = [commit(1, 0, "forged"), commit(3, 0, "a"), commit(3, 0, "b")];
        let certified = Record::Committed(CommitCertificate {
            view: View(0),
            sequence: SequenceNumber(5),
            digest: digest("b"),
            commits: vec![(ReplicaId(3), second.signature())],
        });
        let all = [Record::Commit(forged), Record::Commit(first), certified];
        assert_eq!(kinds(&audited(all.clone())), [EvidenceKind::TwoCommits]);
        assert_eq!(kinds(&audited(all.into_iter().rev())), [EvidenceKind::TwoCommits]);
    }

    #[test]
    fn r31_a_fast_certificate_holds_prepares_and_no_commits() {
        let (view, sequence) = (View(0), SequenceNumber(5));
        let prepare = |id: u8, name| {
            let replica = ReplicaId(id.into());
            authenticator().signer(replica, key(id)).sign(Prepare { view, sequence, digest: digest(name), replica }).into_inner()
        };
        let commits = (0..4).map(|id| prepare(id, "a")).map(|vote| (vote.replica, vote.signature())).collect();
        let fast = Record::Committed(CommitCertificate { view, sequence, digest: digest("a"), commits });
        assert_eq!(kinds(&audited([fast, Record::Prepare(prepare(3, "b")), hiding_view_change()])), [EvidenceKind::TwoPrepares]);
    }

    #[test]
    fn r17_forged_or_consistent_statements_accuse_nobody() {
        let honest = || commit(3, 0, "a");
        let same_again = Record::Commit(honest());
        let in_its_name = Record::Commit(commit(1, 0, "b"));
        let invented = Record::Evidence(Evidence::Commits(honest(), commit(1, 0, "b")));
        let in_another_view = Record::Commit(commit(3, 1, "b"));
        let audit = audited([Record::Commit(honest()), same_again, in_its_name, invented, in_another_view, checkpoint(3, "a")]);
        assert_eq!(kinds(&audit), []);
        assert_eq!(audited([checkpoint(3, "a"), checkpoint(1, "b")]).diverged().count(), 0);
        let stranger = Signer::new(ReplicaId(9), *authenticator().domain(), key(9));
        let strange = |name| {
            let body = Commit { view: View(0), sequence: SequenceNumber(5), digest: digest(name), replica: ReplicaId(9) };
            Record::Commit(stranger.sign(body).into_inner())
        };
        assert_eq!(audited([strange("a"), strange("b")]).lies().count(), 0);
    }

    #[test]
    fn r17_a_hidden_commit_is_found_in_either_order_and_after_a_forgery() {
        for records in [
            vec![Record::Commit(commit(3, 1, "a")), hiding_view_change()],
            vec![hiding_view_change(), Record::Commit(commit(3, 1, "a"))],
            vec![hiding_view_change(), Record::Commit(commit(1, 1, "a")), Record::Commit(commit(3, 1, "a"))],
        ] {
            assert_eq!(kinds(&audited(records)), [EvidenceKind::HiddenPrepared]);
        }
        assert_eq!(
            kinds(&audited([hiding_view_change(), Record::Commit(commit(3, 2, "a"))])),
            [],
            "a commit in the same view is not hidden"
        );
    }

    #[test]
    fn r17_conflicting_checkpoints_are_a_divergence_and_not_evidence() {
        let audit = audited([checkpoint(3, "a"), checkpoint(3, "b")]);
        assert_eq!(kinds(&audit), []);
        assert_eq!(audit.diverged().collect::<Vec<_>>(), [(ReplicaId(3), SequenceNumber(64))]);
    }
}
