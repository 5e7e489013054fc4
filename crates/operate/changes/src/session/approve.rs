//! Signs a change with a home's operator key, and collects the other operators' signatures through the cluster (R36).

use super::withdraw::reinstate;
use pbft_command::client_home::Cluster;
use pbft_command::failure::Failure;
use pbft_command::output::{print_text, print_warning};
use pbft_command::signing_key::SigningKey;
use pbft_crypto::Digest;
use pbft_diagnosis::postings::Postings;
use pbft_diagnosis::submit_change::refusal;
use pbft_message::{Approval, ChangeError, PostedChange};
use pbft_options::home_names;
use serde::Serialize;
use std::path::Path;

/// The state of a change after an approval.
pub enum Approved {
    /// These signatures suffice to submit it.
    Fully(Vec<Approval>),
    Partly(Posted),
}

/// A posted change that needs more approvals.
#[derive(Serialize)]
pub struct Posted {
    digest: Digest,
    signatures: usize,
}

/// Adds the home's signature to those that were made `offline`, and posts them unless they suffice.
pub async fn approve(cluster: &Cluster, home: &Path, change: PostedChange, offline: &[Approval]) -> Result<Approved, Failure> {
    let configuration = cluster.client.chain().head().clone();
    let digest = change.digest();
    let key = SigningKey::of_home(home)?;
    let own = key.approve(&digest)?;
    let mut approvals = vec![own];
    approvals.extend(offline.iter().filter(|other| other.operator != own.operator));
    match configuration.check_approvals(&digest, &approvals) {
        Ok(()) | Err(ChangeError::TooFewSignatures { .. }) => {}
        Err(error) => return Err(refusal(&error)),
    }
    let withdrawn = reinstate(cluster, &change).await?;
    for void in approvals.extract_if(.., |approval| withdrawn.contains(&approval.operator)) {
        let warning = format!("{} has withdrawn its approval, so its signature in the file does not count", void.operator);
        print_warning(&home_names(home).annotate(&warning));
    }
    if approvals.len() >= configuration.threshold() as usize {
        return Ok(Approved::Fully(approvals));
    }
    // Counting after the posting is saved ensures that one of two simultaneous approvers sees the other.
    let postings = Postings::post(&cluster.client, &key, change, approvals, cluster.timeout).await?;
    if postings.confirmed(&configuration).iter().any(|id| *id != digest) {
        print_warning(
            "another proposal is pending: see pbft proposal list. The first change to take effect can make the others stale, and they \
             must then be posted again",
        );
    }
    let all = postings.pending(&configuration).remove(&digest).map(|pending| pending.approvals).unwrap_or_default();
    if all.len() >= configuration.threshold() as usize {
        return Ok(Approved::Fully(all));
    }
    Ok(Approved::Partly(Posted { digest, signatures: all.len() }))
}

impl Posted {
    pub fn print(&self, signatures_required: u32) {
        let Self { digest, signatures } = self;
        print_text(&format!(
            "Posted, with {signatures} of the {signatures_required} required approvals; nothing has changed yet. The other operators \
             see it in pbft proposal list, and run\n  pbft proposal approve {digest} --home OPERATOR"
        ));
    }
}
