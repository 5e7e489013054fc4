//! Extracts signed statements from messages and certificates, and detects contradictions between them (R17).

use crate::{
    Checkpoint, Commit, CommitCertificate, Evidence, Genesis, NewView, PrePrepare, Prepare, PreparedCertificate, ReplicaId,
    SequenceNumber, Signed, StableCertificate, View, ViewChange,
};

/// A message that a replica signed, whether sent alone or embedded in another message or a certificate (R17).
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are named after their message types")]
pub enum Statement {
    PrePrepare(Signed<PrePrepare>),
    Prepare(Signed<Prepare>),
    Commit(Signed<Commit>),
    Checkpoint(Signed<Checkpoint>),
    ViewChange(Box<Signed<ViewChange>>),
    NewView(Box<Signed<NewView>>),
}

/// The message type of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variants are named after their message types")]
pub enum StatementKind {
    PrePrepare,
    Prepare,
    Commit,
    Checkpoint,
    ViewChange,
    NewView,
}

/// The key under which a correct replica signs at most one statement. `view` and `sequence` are 0 for kinds that lack them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatementKey {
    /// The signer.
    pub signer: ReplicaId,
    /// The message type.
    pub kind: StatementKind,
    /// The view.
    pub view: View,
    /// The sequence number.
    pub sequence: SequenceNumber,
}

impl Statement {
    /// The statement's signer, kind, view and sequence number.
    pub fn key(&self) -> StatementKey {
        use StatementKind as Kind;
        let (signer, kind, view, sequence) = match self {
            Self::PrePrepare(header) => (header.replica, Kind::PrePrepare, header.view, header.sequence),
            Self::Prepare(prepare) => (prepare.replica, Kind::Prepare, prepare.view, prepare.sequence),
            Self::Commit(commit) => (commit.replica, Kind::Commit, commit.view, commit.sequence),
            Self::Checkpoint(checkpoint) => (checkpoint.replica, Kind::Checkpoint, View(0), checkpoint.sequence),
            Self::ViewChange(change) => (change.replica, Kind::ViewChange, change.view, SequenceNumber::GENESIS),
            Self::NewView(new_view) => (new_view.replica, Kind::NewView, new_view.view, SequenceNumber::GENESIS),
        };
        StatementKey { signer, kind, view, sequence }
    }

    /// Whether no correct replica signs both: different statements with one key, or a commit and a view change that hides it.
    pub fn contradicts(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Commit(commit), Self::ViewChange(change)) | (Self::ViewChange(change), Self::Commit(commit)) => {
                change.hides(commit)
            }
            _ => self.key() == other.key() && !self.same_content(other),
        }
    }

    /// Whether both have the same content, ignoring the outer signatures.
    pub fn same_content(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::PrePrepare(a), Self::PrePrepare(b)) => **a == **b,
            (Self::Prepare(a), Self::Prepare(b)) => **a == **b,
            (Self::Commit(a), Self::Commit(b)) => **a == **b,
            (Self::Checkpoint(a), Self::Checkpoint(b)) => **a == **b,
            (Self::ViewChange(a), Self::ViewChange(b)) => ***a == ***b,
            (Self::NewView(a), Self::NewView(b)) => ***a == ***b,
            _ => false,
        }
    }
}

impl PreparedCertificate {
    /// The primary's pre-prepare and the backups' prepares.
    pub fn statements(&self, genesis: &Genesis) -> impl Iterator<Item = Statement> {
        let prepares = self.prepares.iter().map(|(replica, signature)| self.prepare(*replica, *signature));
        std::iter::once(Statement::PrePrepare(self.pre_prepare(genesis))).chain(prepares.map(Statement::Prepare))
    }

    /// The pre-prepare, as the primary signed it.
    pub fn pre_prepare(&self, genesis: &Genesis) -> Signed<PrePrepare> {
        let (view, sequence, digest) = (self.view, self.sequence, self.digest);
        let header = PrePrepare { view, sequence, digest, replica: genesis.primary(view) };
        Signed::from_parts(header, self.pre_prepare)
    }

    /// The prepare of `replica`, if it is a signer.
    pub fn prepare_of(&self, replica: ReplicaId) -> Option<Signed<Prepare>> {
        let found = self.prepares.iter().find(|(signer, _)| *signer == replica);
        found.map(|(_, signature)| self.prepare(replica, *signature))
    }

    fn prepare(&self, replica: ReplicaId, signature: pbft_crypto::Signature) -> Signed<Prepare> {
        let (view, sequence, digest) = (self.view, self.sequence, self.digest);
        Signed::from_parts(Prepare { view, sequence, digest, replica }, signature)
    }
}

impl CommitCertificate {
    /// Whether this is a fast certificate in the epoch of `genesis`, so that its signatures cover prepares (R31).
    pub fn is_fast(&self, genesis: &Genesis) -> bool {
        genesis.fast_quorum() == Some(self.commits.len())
    }

    /// The signers' commits, or their prepares if the certificate is fast.
    pub fn votes(&self, genesis: &Genesis) -> impl Iterator<Item = Statement> {
        let is_fast = self.is_fast(genesis);
        self.commits.iter().map(move |(replica, signature)| self.vote(*replica, *signature, is_fast))
    }

    /// The commit or prepare of `replica`, if it is a signer.
    pub fn vote_of(&self, replica: ReplicaId, genesis: &Genesis) -> Option<Statement> {
        let found = self.commits.iter().find(|(signer, _)| *signer == replica);
        found.map(|(_, signature)| self.vote(replica, *signature, self.is_fast(genesis)))
    }

    fn vote(&self, replica: ReplicaId, signature: pbft_crypto::Signature, is_fast: bool) -> Statement {
        let Self { view, sequence, digest, .. } = *self;
        if is_fast {
            Statement::Prepare(Signed::from_parts(Prepare { view, sequence, digest, replica }, signature))
        } else {
            Statement::Commit(Signed::from_parts(Commit { view, sequence, digest, replica }, signature))
        }
    }
}

impl StableCertificate {
    /// The signers' checkpoint messages.
    pub fn statements(&self) -> impl Iterator<Item = Statement> {
        let (sequence, digest) = (self.sequence, self.digest);
        self.checkpoints.iter().map(move |(replica, signature)| {
            Statement::Checkpoint(Signed::from_parts(Checkpoint { sequence, digest, replica: *replica }, *signature))
        })
    }
}

impl Signed<ViewChange> {
    /// This view change and all statements in its certificates.
    pub fn statements(&self, genesis: &Genesis) -> impl Iterator<Item = Statement> {
        let stable = self.stable.iter().flat_map(StableCertificate::statements);
        let prepared = self.certificates().flat_map(|certificate| certificate.statements(genesis));
        std::iter::once(Statement::ViewChange(Box::new(self.clone()))).chain(stable).chain(prepared)
    }
}

impl Signed<NewView> {
    /// This new-view and all statements embedded in it.
    pub fn statements(&self, genesis: &Genesis) -> impl Iterator<Item = Statement> {
        let changes = self.view_changes.iter().flat_map(|change| change.statements(genesis));
        let headers = self.pre_prepares.iter().map(|header| Statement::PrePrepare(header.clone()));
        std::iter::once(Statement::NewView(Box::new(self.clone()))).chain(changes).chain(headers)
    }
}

impl Evidence {
    /// Builds evidence from two contradictory statements. Conflicting checkpoints are not evidence: they only show that states
    /// diverged.
    pub fn between(first: &Statement, second: &Statement) -> Option<Self> {
        if !first.contradicts(second) {
            return None;
        }
        match (first.clone(), second.clone()) {
            (Statement::PrePrepare(a), Statement::PrePrepare(b)) => Some(Self::PrePrepares(a, b)),
            (Statement::Prepare(a), Statement::Prepare(b)) => Some(Self::Prepares(a, b)),
            (Statement::Commit(a), Statement::Commit(b)) => Some(Self::Commits(a, b)),
            (Statement::ViewChange(a), Statement::ViewChange(b)) => Some(Self::ViewChanges(Box::new((*a, *b)))),
            (Statement::NewView(a), Statement::NewView(b)) => Some(Self::NewViews(Box::new((*a, *b)))),
            (Statement::Commit(commit), Statement::ViewChange(change))
            | (Statement::ViewChange(change), Statement::Commit(commit)) => Some(Self::HiddenPrepared(commit, change)),
            _ => None,
        }
    }

    /// The statements that make up this evidence.
    pub fn statements(&self) -> Vec<Statement> {
        match self {
            Self::PrePrepares(a, b) => vec![Statement::PrePrepare(a.clone()), Statement::PrePrepare(b.clone())],
            Self::Prepares(a, b) => vec![Statement::Prepare(a.clone()), Statement::Prepare(b.clone())],
            Self::Commits(a, b) => vec![Statement::Commit(a.clone()), Statement::Commit(b.clone())],
            Self::ViewChanges(pair) => [&pair.0, &pair.1].map(|change| Statement::ViewChange(Box::new(change.clone()))).into(),
            Self::NewViews(pair) => [&pair.0, &pair.1].map(|new_view| Statement::NewView(Box::new(new_view.clone()))).into(),
            Self::HiddenPrepared(commit, change) => vec![Statement::Commit(commit.clone()), Statement::ViewChange(change.clone())],
            Self::InvalidBatch(header, _) => vec![Statement::PrePrepare(header.clone())],
            Self::FalseNewView(new_view) => vec![Statement::NewView(new_view.clone())],
        }
    }
}
