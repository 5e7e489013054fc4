//! Signs a change with the operator's key, and collects the other operators' signatures through the cluster (R36).

use super::context::Session;
use super::outcome::Posted;
use crate::changes::error::{ClusterError, Error};
use pbft_message::{Approval, ChangeError, PostedChange};

/// The state of a change after an approval.
pub enum Approved {
    /// These signatures suffice to submit it.
    Fully(Vec<Approval>),
    Partly(Posted),
}

impl Session {
    /// Adds this operator's signature to those that were made `offline`, and posts them unless they suffice.
    pub(super) async fn add_approval(&self, change: PostedChange, offline: &[Approval]) -> Result<Approved, ClusterError> {
        let configuration = self.client.chain().head().clone();
        let digest = change.digest();
        let own = self.sign(&digest)?;
        let mut approvals = vec![own];
        approvals.extend(offline.iter().filter(|other| other.operator != own.operator));
        match configuration.check_approvals(&digest, &approvals) {
            Ok(()) | Err(ChangeError::TooFewSignatures { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let withdrawn = self.reinstate(&change).await?;
        if withdrawn.contains(&own.operator) {
            return Err(Error::WithdrawnMeanwhile.into());
        }
        for void in approvals.extract_if(.., |approval| withdrawn.contains(&approval.operator)) {
            let warning = format!("{} has withdrawn its approval, so its signature in the file does not count", void.operator);
            (self.warn)(&self.names.annotate(&warning));
        }
        if approvals.len() >= configuration.threshold() as usize {
            return Ok(Approved::Fully(approvals));
        }
        // Counting after the posting is saved ensures that one of two simultaneous approvers sees the other.
        let postings = self.post(change, approvals).await?;
        if postings.confirmed(&configuration).iter().any(|id| *id != digest) {
            (self.warn)(
                "another proposal is pending: see pbft proposal list. The first change to take effect can make the others stale, and \
                 they must then be posted again",
            );
        }
        let all = postings.pending(&configuration).remove(&digest).map(|pending| pending.approvals).unwrap_or_default();
        if all.len() >= configuration.threshold() as usize {
            return Ok(Approved::Fully(all));
        }
        Ok(Approved::Partly(Posted { digest, signatures: all.len() }))
    }
}
