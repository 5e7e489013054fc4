//! Makes one backup dead, slow or distant, to measure what that costs the rest of the cluster.

use crate::{Cluster, Link, Signal};
use pbft_message::ReplicaId;
use rustix::process::{Pid, kill_process};
use std::time::Duration;
use tokio::task::JoinSet;

/// A slow replica is stopped for this long, and then runs for as long.
const PAUSE: Duration = Duration::from_millis(10);
/// The extra one-way delay on the links of a distant replica.
const DISTANCE: Duration = Duration::from_millis(25);

/// A fault of a replica that follows the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Impairment {
    /// It is killed before the load starts.
    Dead,
    /// It is stopped for 10 ms of every 20 ms.
    Slow,
    /// Its round trips take 50 ms longer. All links are then emulated.
    Far,
}

impl Impairment {
    /// Impairs a running replica, in a cluster whose links are like `link`. A slow replica is paused by a task in `tasks`.
    pub fn apply(self, cluster: &mut Cluster, replica: ReplicaId, link: Link, tasks: &mut JoinSet<()>) {
        match self {
            Self::Dead => cluster.kill(replica),
            Self::Slow => {
                if let Some(pid) = cluster.pid(replica).and_then(|pid| Pid::from_raw(pid.try_into().ok()?)) {
                    tasks.spawn(pause_repeatedly(pid));
                }
            }
            Self::Far => {
                if let Some(links) = &cluster.links {
                    links.set_around(replica, Link { delay: link.delay.saturating_add(DISTANCE), ..link });
                }
            }
        }
    }
}

async fn pause_repeatedly(pid: Pid) {
    for signal in [Signal::STOP, Signal::CONT].into_iter().cycle() {
        if kill_process(pid, signal).is_err() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
