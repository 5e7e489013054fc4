//! Checks that the cluster can do without a replica.

use pbft_command::client_home::run_until_interrupted;
use pbft_command::failure::Failure;
use pbft_command::output::print_warning;
use pbft_diagnosis::doctor::observation::{is_voting, name_replicas};
use pbft_diagnosis::observer::LocalReplica;
use pbft_diagnosis::voters::able_voters;
use pbft_message::{ReplicaId, ReplicaReport};
use pbft_process::ExitCode;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The time that the replica gets to answer, and its peers to show that they vote. One may just have restarted.
const PATIENCE: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Fails if the cluster has a quorum only with the replica in `home`, or if that replica does not say whether it has.
pub fn check(home: &Path, http: Option<SocketAddr>) -> Result<(), Failure> {
    let replica = LocalReplica::load(home, http)?;
    let began = Instant::now();
    run_until_interrupted(async {
        loop {
            let waited = began.elapsed();
            let Ok(reports) = replica.reports().await else {
                if began.elapsed() >= PATIENCE {
                    return Err(unreachable(&replica));
                }
                sleep(POLL_INTERVAL).await;
                continue;
            };
            let Some(own) = reports.get(&replica.id()).filter(|own| is_voting(own)) else { return Ok(()) };
            let members = replica.chain().head().amended().clone();
            // If the quorum is lost already, stopping another replica harms no client.
            if reports.len() < members.quorum() {
                print_warning("this replica hears from less than a quorum already");
                return Ok(());
            }
            let working = working_peers(own, &able_voters(&reports, &replica.chain()), waited);
            if working.len() >= members.quorum() {
                return Ok(());
            }
            if waited >= PATIENCE {
                let absent = name_replicas(members.replica_ids().filter(|id| *id != own.replica && !working.contains(id)));
                let message = format!(
                    "this would stop the cluster: only {} other replicas vote and keep up, and a quorum is {}. First bring back {absent} \
                     or let it catch up, or give --force. Nothing was stopped",
                    working.len(),
                    members.quorum()
                );
                return Err(Failure::new(ExitCode::Refused, "WouldLoseQuorum", message));
            }
            sleep(POLL_INTERVAL).await;
        }
    })
}

fn unreachable(replica: &LocalReplica) -> Failure {
    let message = format!(
        "replica {} does not answer at http://{}/report, so it is unknown whether the others are a quorum. Give its address with \
         --http, or check the others with pbft doctor and give --force. Nothing was stopped",
        replica.id(),
        replica.config.http_address()
    );
    Failure::new(ExitCode::Unknown, "Unreachable", message)
}

/// The peers that can vote, and have spoken during the wait. One that crashed a moment ago still looks connected.
fn working_peers(own: &ReplicaReport, voters: &BTreeSet<ReplicaId>, waited: Duration) -> Vec<ReplicaId> {
    let heard = own.condition.peers.iter().filter(|peer| peer.silent.is_some_and(|silent| Duration::from_millis(silent) < waited));
    heard.map(|peer| peer.replica).filter(|peer| voters.contains(peer)).collect()
}
