//! Act 6: all honest replicas have the same state, and every accepted answer matches a reference model.

use super::context::Context;
use pbft_message::ReplicaId;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::escape_path;
use pbft_services::kv::{KeyRange, Range};
use std::time::Instant;

pub async fn act(context: &mut Context) -> Result<(), Failure> {
    context.narrator.heading("Act 6: the replicas agree, and every answer was right");
    // Read all keys, so that the model also checks the final state.
    context.writer(0)?.send(vec![Range::new(KeyRange::prefix("")).into()]).await?;
    check_state_roots(context).await?;
    context.narrator.step("replaying all requests on a reference model");
    let outcome = match context.history.check(&context.cluster.genesis.service) {
        Ok(count) => Ok(format!("all {count} accepted answers, including their revisions, match a reference model")),
        Err(mismatch) => {
            // It is a long dump of requests and results.
            let file = context.cluster.home(ReplicaId(0)).with_file_name("mismatch.txt");
            std::fs::write(&file, mismatch).map_err(Failure::io)?;
            Err(format!("an accepted answer differs from the reference model: see {}", escape_path(&file)))
        }
    };
    context.check("answers_match_model", outcome, None)
}

async fn check_state_roots(context: &mut Context) -> Result<(), Failure> {
    context.narrator.step("waiting for the last checkpoint");
    let honest = context.honest();
    let started = Instant::now();
    let (sequence, root) = context.wait_for_checkpoint(&honest).await?;
    let (count, root) = (honest.len(), root.to_string());
    let detail = format!("the {count} honest replicas have the state root {root:.16}… at stable checkpoint {sequence}");
    context.pass("state_roots_equal", detail, Some(started.elapsed()));
    Ok(())
}
