//! Keeps the demo within the one faulty replica that four can tolerate.

use crate::ClusterStatus;
use crate::demo::context::{Context, slowest};
use crate::testnet::cluster::start_replica;
use pbft_message::ReplicaId;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::ops::ControlFlow::{Break, Continue};

impl Context {
    /// Kills a replica with SIGKILL, once it would be the only faulty one.
    pub async fn kill(&mut self, victim: ReplicaId) -> Result<(), Failure> {
        self.wait_until_dispensable(victim).await?;
        self.cluster.kill(victim);
        Ok(())
    }

    /// Restarts a replica as a liar, once it would be the only faulty one.
    pub async fn restart_as_liar(&mut self, liar: ReplicaId, strategy: String) -> Result<(), Failure> {
        self.wait_until_dispensable(liar).await?;
        self.cluster.stop(liar).await;
        self.liar = Some(liar);
        start_replica(&mut self.cluster, liar, Some(strategy))
    }

    async fn wait_until_dispensable(&mut self, victim: ReplicaId) -> Result<(), Failure> {
        let others = needed_without(victim, self.cluster.replicas(), self.liar)?;
        self.wait_until_ready(&others).await
    }

    /// Waits until `replicas` are ready and connected to each other.
    pub async fn wait_until_ready(&mut self, replicas: &[ReplicaId]) -> Result<(), Failure> {
        // Later batches are no progress, or a load would keep the wait alive for ever.
        let goal = self.last_answered_batch();
        let check = async |_: &Self, status: &ClusterStatus| {
            let is_ready = |replica: &&ReplicaId| {
                let Some(report) = status.reports.get(replica) else { return false };
                let is_connected = replicas.iter().all(|peer| peer == *replica || report.peers_up.contains(peer));
                is_connected && report.condition.unready.is_none()
            };
            let ready = replicas.iter().filter(is_ready).count();
            if ready == replicas.len() {
                Break(())
            } else {
                Continue(slowest(status, replicas).min(goal).saturating_add(ready as u64))
            }
        };
        self.wait_for(replicas, "to be ready", check).await
    }
}

/// The replicas that must be ready before `victim` may fail. A liar is a fault already, however ready it claims to be.
fn needed_without(
    victim: ReplicaId,
    all: impl Iterator<Item = ReplicaId>,
    liar: Option<ReplicaId>,
) -> Result<Vec<ReplicaId>, Failure> {
    if let Some(liar) = liar.filter(|liar| *liar != victim) {
        let message = format!("replica {victim} cannot be stopped while replica {liar} lies");
        return Err(Failure::new(ExitCode::No, "TooManyFaults", message));
    }
    Ok(all.filter(|replica| *replica != victim).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_may_fail_only_if_all_others_are_honest_and_ready() {
        let needed = |liar: Option<u32>| needed_without(ReplicaId(1), (0..4).map(ReplicaId), liar.map(ReplicaId));
        let others = [0, 2, 3].map(ReplicaId).to_vec();
        assert_eq!(needed(None), Ok(others.clone()));
        assert_eq!(needed(Some(1)), Ok(others));
        assert_eq!(needed(Some(2)).unwrap_err().message, "replica 1 cannot be stopped while replica 2 lies");
    }
}
