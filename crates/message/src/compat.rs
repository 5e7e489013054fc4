//! Deprecated aliases for renamed public items.

use crate::{Commit, CommitCertificate, RecoveryResponse, ReplicaId, Signed, Statement, StatementKey};

#[deprecated(note = "renamed to `ClientStatus`")]
pub use crate::ClientStatus as Standing;

/// The former name of [`RecoveryResponse`].
#[deprecated(note = "renamed to `RecoveryResponse`")]
pub type Witness = RecoveryResponse;

/// The former name of [`StatementKey`].
#[deprecated(note = "renamed to `StatementKey`")]
pub type Place = StatementKey;

impl Statement {
    /// The former name of [`key`](Self::key).
    #[deprecated(note = "renamed to `key`")]
    pub fn place(&self) -> StatementKey {
        self.key()
    }

    /// The former name of [`same_content`](Self::same_content).
    #[deprecated(note = "renamed to `same_content`")]
    pub fn says_the_same(&self, other: &Self) -> bool {
        self.same_content(other)
    }
}

impl CommitCertificate {
    /// The signers' commits. They do not verify if the certificate is fast.
    #[deprecated(note = "use `votes`, which also handles fast certificates")]
    pub fn statements(&self) -> impl Iterator<Item = Statement> {
        self.commits.iter().map(|(replica, signature)| Statement::Commit(self.commit(*replica, *signature)))
    }

    /// The commit of `replica`, if it is a signer. It does not verify if the certificate is fast.
    #[deprecated(note = "use `vote_of`, which also handles fast certificates")]
    pub fn commit_of(&self, replica: ReplicaId) -> Option<Signed<Commit>> {
        self.commits.iter().find(|(signer, _)| *signer == replica).map(|(_, signature)| self.commit(replica, *signature))
    }
}
