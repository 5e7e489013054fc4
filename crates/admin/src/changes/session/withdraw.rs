//! Withdraws an operator's approval of a change, so that no copy of its signature counts any longer (R36).

use super::context::Session;
use super::outcome::Posted;
use super::pending::Pending;
use crate::changes::error::{ClusterError, Error};
use crate::changes::proposal::file::operators_of;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_crypto::Digest;
use pbft_message::{ChangeError, ClientId, ClusterOperation, PostedChange, SequenceNumber, WithdrawalError, codec};
use std::path::Path;

/// The operators that have withdrawn from a change. It is `None` if the cluster's versions have no withdrawals.
type Answer = Option<Result<Vec<ClientId>, WithdrawalError>>;

impl Session {
    /// Withdraws this operator's approval of a posted proposal. Returns the proposal's remaining approvals.
    pub async fn withdraw_posted(&self, id: Digest) -> Result<Posted, ClusterError> {
        let all = Pending::fetch(self).await?;
        let pending = all.find(id)?;
        if !operators_of(&pending.approvals).contains(&self.client.id()) {
            return Err(Error::NotApproved.into());
        }
        self.withdraw(pending.change.clone()).await
    }

    /// Withdraws this operator's approval of the proposal in a file, which need not be posted.
    pub async fn withdraw_file(&self, file: &Path) -> Result<Posted, ClusterError> {
        let own = self.client.id();
        if !self.current_chain().await?.head().is_operator(own) {
            return Err(ChangeError::NotAnOperator(own).into());
        }
        let change = match Proposal::read(file)?.subject {
            Subject::Change(change) => PostedChange::Configuration(change),
            Subject::Policy(change) => PostedChange::Policy(change),
            Subject::Succession(_) => return Err(Error::WithdrawnSuccession.into()),
        };
        self.withdraw(change).await
    }

    /// Makes this operator's signature void, and removes it from the posted proposals.
    async fn withdraw(&self, change: PostedChange) -> Result<Posted, ClusterError> {
        let (answer, _) = self.ask(ClusterOperation::SetWithdrawn { change: change.clone(), is_withdrawn: true }).await?;
        let is_void = answer.transpose().map_err(Error::NotWithdrawn)?.is_some();
        let digest = change.digest();
        let postings = self.post(change, Vec::new()).await?;
        if !is_void {
            return Err(Error::StillCounts.into());
        }
        let left = postings.pending(self.client.chain().head()).remove(&digest);
        Ok(Posted { digest, signatures: left.map_or(0, |pending| pending.approvals.len()) })
    }

    /// Undoes any earlier withdrawal of this operator, whose new signature has the same bytes as the old one. Returns the operators
    /// that have withdrawn.
    pub(super) async fn reinstate(&self, change: &PostedChange) -> Result<Vec<ClientId>, ClusterError> {
        let (mut answer, seen) = self.ask(ClusterOperation::SetWithdrawn { change: change.clone(), is_withdrawn: false }).await?;
        if matches!(&answer, Some(Ok(withdrawn)) if withdrawn.contains(&self.client.id())) {
            (answer, _) = self.ask(ClusterOperation::Reinstate { change: change.clone(), seen }).await?;
        }
        // If the change is stale, posting or submitting it gives the exact reason.
        Ok(answer.and_then(Result::ok).unwrap_or_default())
    }

    /// Returns the answer to an operation on withdrawals, and the sequence number at which it ran.
    async fn ask(&self, operation: ClusterOperation) -> Result<(Answer, SequenceNumber), ClusterError> {
        let accepted = self.client.request(vec![operation.encode()]).await?;
        let answer = accepted.results.first().and_then(|result| codec::decode(result).ok());
        Ok((answer, accepted.sequence))
    }
}
