//! Act 6: all honest replicas have the same state, and every accepted answer matches a reference model.

use super::context::Context;
use pbft_command::failure::Failure;
use pbft_message::ReplicaReport;
use pbft_services::kv::{KeyRange, Range};
use std::time::{Duration, Instant};

/// Time allowed for the last checkpoint to become stable. An idle cluster needs about 2 s.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn act(context: &mut Context) -> Result<(), Failure> {
    context.narrator.heading("Act 6: the replicas agree, and every answer was right");
    // Read all keys, so that the model also checks the final state.
    context.writer(0)?.send(vec![Range::new(KeyRange::prefix("")).into()]).await?;
    check_state_roots(context).await;
    context.narrator.step("replaying all requests on a reference model");
    let outcome = context.history.check(&context.cluster.genesis.service);
    let outcome = outcome.map(|count| format!("all {count} accepted answers, including their revisions, match a reference model"));
    context.check("answers_match_model", outcome, None);
    Ok(())
}

async fn check_state_roots(context: &mut Context) {
    context.narrator.step("waiting for the last checkpoint");
    let honest = context.honest();
    let started = Instant::now();
    let checkpoint = context.wait_for_checkpoint(&honest, CHECKPOINT_TIMEOUT).await;
    let time = started.elapsed();
    let outcome = match checkpoint {
        Some((sequence, root)) => Ok(format!(
            "the {} honest replicas have the state root {:.16}… at stable checkpoint {sequence}",
            honest.len(),
            root.to_string()
        )),
        None => {
            let reports: Vec<String> = context.status().await.reports.values().map(describe).collect();
            Err(format!("no common state root within {CHECKPOINT_TIMEOUT:?}: {}", reports.join("; ")))
        }
    };
    context.check("state_roots_equal", outcome, Some(time));
}

fn describe(report: &ReplicaReport) -> String {
    let ReplicaReport { replica, executed, stable_checkpoint, state_root, .. } = report;
    format!("replica {replica} executed {executed}, stable at {stable_checkpoint} with root {:.16}", state_root.to_string())
}
