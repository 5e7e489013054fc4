//! Act 2: the primary is killed under load, the view changes, and the replica restarts from its journal and catches up.

use super::context::Context;
use super::load::Load;
use pbft_command::failure::Failure;
use pbft_localnet::{Answer, wait_until};
use pbft_message::{ReplicaId, View};
use pbft_testnet::cluster::start_replica;
use std::time::{Duration, Instant};

/// The number of answers that counts as progress.
const ANSWERS: usize = 200;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the replica that was killed.
pub async fn act(context: &mut Context) -> Result<ReplicaId, Failure> {
    context.narrator.heading("Act 2: the primary crashes");
    let all: Vec<ReplicaId> = context.cluster.replicas().collect();
    let load = Load::steady(&context.writers);
    context.wait_for_answers(ANSWERS).await;
    let view = context.wait_for_view(&all, None).await?;
    let primary = context.primary(view);

    let pid = context.cluster.pid(primary).unwrap_or_default();
    context
        .narrator
        .print(&format!("  replica {primary} is the primary of view {view}; kill -9 {pid} while the clients keep sending"));
    context.narrator.step("the backups time out and change the view");
    let killed = Instant::now();
    context.cluster.kill(primary);
    let others: Vec<ReplicaId> = all.iter().copied().filter(|replica| *replica != primary).collect();
    let new_view = context.wait_for_view(&others, Some(view)).await?;
    let resumed = context.wait_for_answers(ANSWERS).await;
    let gap = longest_gap(&context.history.answers(), killed);
    let outcome = if resumed {
        let new_primary = context.primary(new_view);
        Ok(format!("view {new_view} under replica {new_primary}: requests resumed after {} ms without an answer", gap.as_millis()))
    } else {
        Err(format!("view {new_view} started, but requests did not resume"))
    };
    context.check("primary_killed", outcome, Some(gap));

    let outcome = restart_and_catch_up(context, primary, new_view).await;
    load.stop().await?;
    let (outcome, time) = match outcome {
        Ok((outcome, time)) => (same_checkpoint(context, &all).await.map(|same| outcome + &same), Some(time)),
        Err(problem) => (Err(problem), None),
    };
    context.check("restarted_replica_caught_up", outcome, time);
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
async fn restart_and_catch_up(context: &mut Context, replica: ReplicaId, view: View) -> Result<(String, Duration), String> {
    let goal = context.status().await.reports.values().map(|report| report.executed).max().unwrap_or_default();
    context.narrator.print(&format!("  replica {replica} restarts from its journal; the others have executed {goal} batches"));
    context.narrator.step(format!("replica {replica} catches up"));
    let started = Instant::now();
    start_replica(&mut context.cluster, replica, None).map_err(|failure| failure.message)?;
    let pid = context.cluster.pid(replica);
    let caught_up = async || {
        let report = context.status().await.reports.remove(&replica);
        report.filter(|report| Some(report.pid) == pid && report.active && report.view >= view && report.executed >= goal)
    };
    if let Some(report) = wait_until(CATCH_UP_TIMEOUT, caught_up).await {
        let (time, view, executed) = (started.elapsed(), report.view, report.executed);
        return Ok((
            format!("replica {replica} is back in view {view} and executed batch {executed} after {} ms", time.as_millis()),
            time,
        ));
    }
    Err(match context.status().await.reports.get(&replica) {
        Some(report) => format!(
            "replica {replica} is at batch {} in view {} (active: {}) after {CATCH_UP_TIMEOUT:?}; expected {goal} in view {view}",
            report.executed, report.view, report.active
        ),
        None => format!("replica {replica} does not respond {CATCH_UP_TIMEOUT:?} after its restart"),
    })
}

/// Waits until all replicas have the same state at the same checkpoint.
async fn same_checkpoint(context: &Context, all: &[ReplicaId]) -> Result<String, String> {
    match context.wait_for_checkpoint(all, CATCH_UP_TIMEOUT).await {
        Some((sequence, root)) => Ok(format!("; all four have state {:.8}… at checkpoint {sequence}", root.to_string())),
        None => Err(format!("the replicas reached no common checkpoint within {CATCH_UP_TIMEOUT:?}")),
    }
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
