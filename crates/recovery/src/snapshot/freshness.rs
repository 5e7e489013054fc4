//! Finds out how far a backup must reach to be current, by asking the running replica what its peers have executed.

use pbft_message::{Chain, Genesis, SequenceNumber};
use pbft_node::{Home, fetch_status, local_report, poll_peers};
use pbft_protocol::agreement::Timing;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Time allowed for the peers' reports and for the replica to catch up with them.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Allowance for the time that a peer's report takes to appear in `/status`.
const REPORT_DELAY: Duration = Duration::from_millis(200);
/// The pause between two looks at the answers doubles, because nearby peers answer at once.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(20);

/// The replica to back up. It may be running or stopped.
#[derive(Clone, Debug)]
pub struct Replica<'a> {
    /// Its home. The keys are not read.
    pub home: &'a Path,
    /// The genesis of its cluster.
    pub genesis: Arc<Genesis>,
    /// Its HTTP address, if that differs from the one in `config.toml`.
    pub http: Option<SocketAddr>,
    /// Its `listen` address, if that differs from the one in `config.toml`. The HTTP port follows it by default.
    pub listen: Option<SocketAddr>,
}

/// The progress that a backup of a running replica should include.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// A sequence number that covers every request acknowledged before the backup began.
    pub acknowledged: SequenceNumber,
    /// The replica's stable checkpoint.
    pub stable: SequenceNumber,
    /// The sequence number at which the replica's epoch began.
    pub epoch_start: SequenceNumber,
}

/// Returns the progress of the cluster, or the reason why it is not known. Waits briefly for the replica to catch up with it.
pub fn current_progress(replica: &Replica) -> Result<Progress, String> {
    let started = Instant::now();
    let mut config = Home::read_config(replica.home).map_err(|error| error.to_string())?;
    config.listen = replica.listen.unwrap_or(config.listen);
    let address = replica.http.unwrap_or_else(|| config.http_address());
    let first_round = poll_peers(address).ok().map(|page| page.next_round);
    // Peers report periodically, so one that is heard after this interval has reported since the start.
    let interval = config.timing.status.max(Timing::default().idle_status).saturating_add(REPORT_DELAY);
    let hand_offs = local_report(address).map(|local| local.hand_offs).unwrap_or_default();
    let chain = Chain::new(replica.genesis.clone()).extend(&hand_offs).map_err(|error| error.to_string())?;
    let quorum = chain.head().amended().quorum();
    let mut acknowledged = None;
    let mut pause = FIRST_PAUSE;
    loop {
        let polled = first_round.and_then(|round| Some(poll_peers(address).ok()?.executed_since(round))).unwrap_or_default();
        let since_interval = started.elapsed().saturating_sub(interval);
        let status =
            fetch_status(address).map_err(|error| format!("http://{address}/status does not answer ({error}; see --http)"))?;
        // After a change, the id in config.toml proves nothing.
        if status.cluster != chain.cluster_id().to_string() || (hand_offs.is_empty() && status.replica != config.replica) {
            return Err(format!("another replica answers at http://{address}/status (see --http)"));
        }
        // A busy peer may drop the poll's questions, but it still sends its periodic reports.
        let is_fresh = |silent_ms| Duration::from_millis(silent_ms) < since_interval;
        let periodic = status.peers.iter().filter(|peer| peer.silent_ms.is_some_and(is_fresh)).filter_map(|peer| peer.executed);
        let with_own = |mut executed: Vec<u64>| {
            executed.push(status.executed);
            covering(executed, quorum)
        };
        // A further report can only lower the result, and may thus cancel a liar's.
        acknowledged = [acknowledged, with_own(polled), with_own(periodic.collect())].into_iter().flatten().min();
        if acknowledged.is_some_and(|acknowledged| status.executed >= acknowledged) || since_interval >= TIMEOUT {
            let acknowledged = SequenceNumber(acknowledged.ok_or("the replica does not hear from a quorum")?);
            return Ok(Progress { acknowledged, stable: SequenceNumber(status.stable_checkpoint), epoch_start: chain.start() });
        }
        std::thread::sleep(pause);
        pause = pause.saturating_mul(2).min(LONGEST_PAUSE);
    }
}

/// The highest sequence number that the slowest quorum has executed. A request is acknowledged by f + 1 replicas, and every
/// quorum includes one of them, which reports it unless it lies. Choosing the slowest keeps a liar from demanding a sequence number
/// that does not exist.
fn covering(mut executed: Vec<u64>, quorum: usize) -> Option<u64> {
    executed.sort_unstable();
    executed.get(quorum.checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_must_report_and_one_inflated_report_is_ignored() {
        assert_eq!(covering(vec![9, 9], 3), None);
        assert_eq!(covering(vec![5, 9, 5], 3), Some(9));
        assert_eq!(covering(vec![u64::MAX, 5, 9, 7], 3), Some(9));
    }
}
