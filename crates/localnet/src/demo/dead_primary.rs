//! Act 2: the primary is killed under load, the view changes, and the replica restarts from its journal and catches up.

use super::context::{Context, slowest};
use super::load::Load;
use crate::testnet::cluster::start_replica;
use crate::{Answer, ClusterStatus};
use pbft_message::{ReplicaId, View};
use pbft_os::command::failure::Failure;
use std::ops::ControlFlow::{Break, Continue};
use std::time::{Duration, Instant};

/// The number of answers that counts as progress.
const ANSWERS: usize = 200;

/// Returns the replica that was killed.
pub async fn act(context: &mut Context) -> Result<ReplicaId, Failure> {
    context.narrator.heading("Act 2: the primary crashes");
    let all: Vec<ReplicaId> = context.cluster.replicas().collect();
    let load = Load::steady(&context.writers);
    context.wait_for_answers(ANSWERS).await?;
    let view = context.wait_for_view(&all, None).await?;
    let primary = context.primary(view);

    let pid = context.cluster.pid(primary).unwrap_or_default();
    context
        .narrator
        .print(&format!("  replica {primary} is the primary of view {view}; kill -9 {pid} while the clients keep sending"));
    context.narrator.step("the backups time out and change the view");
    context.kill(primary).await?;
    let killed = Instant::now();
    let others: Vec<ReplicaId> = all.iter().copied().filter(|replica| *replica != primary).collect();
    let new_view = context.wait_for_view(&others, Some(view)).await?;
    context.wait_for_answers(ANSWERS).await?;
    let gap = longest_gap(&context.history.answers(), killed);
    let new_primary = context.primary(new_view);
    let detail =
        format!("view {new_view} under replica {new_primary}: requests resumed after {} ms without an answer", gap.as_millis());
    context.pass("primary_killed", detail, Some(gap));

    let (detail, time) = restart_and_catch_up(context, primary, new_view).await?;
    load.stop().await?;
    let (sequence, root) = context.wait_for_checkpoint(&all).await?;
    let detail = format!("{detail}; all four have state {:.8}… at checkpoint {sequence}", root.to_string());
    context.pass("restarted_replica_caught_up", detail, Some(time));
    Ok(primary)
}

/// The longest interval without an accepted answer between `since` and now.
fn longest_gap(answers: &[Answer], since: Instant) -> Duration {
    let mut times: Vec<Instant> = answers.iter().map(|answer| answer.accepted).filter(|time| *time > since).collect();
    times.extend([since, Instant::now()]);
    times.sort_unstable();
    times.iter().zip(times.iter().skip(1)).map(|(earlier, later)| later.duration_since(*earlier)).max().unwrap_or_default()
}

/// Restarts the killed replica, and waits until it is active in `view` or a later one and has executed everything that the others
/// had executed when it started.
async fn restart_and_catch_up(context: &mut Context, replica: ReplicaId, view: View) -> Result<(String, Duration), Failure> {
    let goal = context.last_answered_batch();
    context.narrator.print(&format!("  replica {replica} restarts from its journal; the others have executed {goal} batches"));
    context.narrator.step(format!("replica {replica} catches up"));
    let started = Instant::now();
    start_replica(&mut context.cluster, replica, None)?;
    let caught_up = async |_: &Context, status: &ClusterStatus| match status.reports.get(&replica) {
        Some(report) if report.active && report.view >= view && report.executed.0 >= goal => Break((report.view, report.executed)),
        _ => Continue(slowest(status, &[replica]).min(goal)),
    };
    let (view, executed) = context.wait_for(&[replica], &format!("to reach batch {goal} and view {view}"), caught_up).await?;
    let time = started.elapsed();
    Ok((format!("replica {replica} is back in view {view} and executed batch {executed} after {} ms", time.as_millis()), time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_extends_to_now() {
        let since = Instant::now().checked_sub(Duration::from_secs(10)).unwrap();
        assert!(longest_gap(&[], since) >= Duration::from_secs(10));
    }
}
