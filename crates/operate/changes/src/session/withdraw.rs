//! Withdraws an operator's approval of a change, so that no copy of its signature counts any longer (R36).

use pbft_command::client_home::Cluster;
use pbft_command::failure::Failure;
use pbft_command::signing_key::SigningKey;
use pbft_diagnosis::postings::Postings;
use pbft_message::{ClientId, ClusterOperation, PostedChange, WithdrawalError, codec};
use pbft_process::ExitCode;
use std::path::Path;

/// The operators that have withdrawn from a change. It is `None` if the cluster's versions have no withdrawals.
type Answer = Option<Result<Vec<ClientId>, WithdrawalError>>;

/// Makes this operator's signature void, and removes it from the posted proposals. Returns the number of approvals that are left.
pub async fn withdraw(cluster: &Cluster, home: &Path, change: PostedChange) -> Result<usize, Failure> {
    let answer = set_withdrawn(cluster, &change, true).await?;
    let is_void = answer.transpose().map_err(not_withdrawn)?.is_some();
    let id = change.digest();
    let key = SigningKey::of_home(home)?;
    let postings = Postings::post(&cluster.client, &key, change, Vec::new(), cluster.timeout).await?;
    if !is_void {
        return Err(not_withdrawn(
            "the replicas no longer list your approval, but with this cluster's versions a copy of it still counts. Upgrade the \
             replicas and run pbft change version --protocol-version 3, which also makes this proposal stale",
        ));
    }
    let left = postings.pending(cluster.client.chain().head()).remove(&id);
    Ok(left.map_or(0, |pending| pending.approvals.len()))
}

/// Undoes any earlier withdrawal of this operator, whose new signature has the same bytes as the old one. Returns the operators that
/// have withdrawn.
pub async fn reinstate(cluster: &Cluster, change: &PostedChange) -> Result<Vec<ClientId>, Failure> {
    let answer = set_withdrawn(cluster, change, false).await?;
    // If the change is stale, posting or submitting it gives the exact reason.
    Ok(answer.and_then(Result::ok).unwrap_or_default())
}

async fn set_withdrawn(cluster: &Cluster, change: &PostedChange, is_withdrawn: bool) -> Result<Answer, Failure> {
    let operation = ClusterOperation::SetWithdrawn { change: change.clone(), is_withdrawn };
    let accepted = cluster.client.request(vec![operation.encode()]).await.map_err(|error| cluster.failure(&error))?;
    Ok(accepted.results.first().and_then(|result| codec::decode(result).ok()))
}

pub fn not_withdrawn(reason: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Refused, "NotWithdrawn", reason)
}
