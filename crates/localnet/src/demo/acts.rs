//! Runs the acts in order, until the first failure.

use crate::demo::checks::Report;
use crate::demo::context::Context;
use crate::demo::narrator::Narrator;
use crate::demo::{accounts, agreement, dead_primary, eviction, lying_primary, normal, refusals};
use pbft_os::command::failure::Failure;
use std::path::Path;

/// Runs all acts on a new network in `home`. Returns an error only if the cluster does not start; a later problem is reported
/// as a failed check.
pub async fn run_acts(home: &Path, narrator: &Narrator) -> Result<Report, Failure> {
    let mut context = Context::set_up(home, narrator.clone()).await?;
    let failure = acts(&mut context).await.err().map(|failure| failure.message);
    if let Some(failure) = &failure {
        narrator.print(&format!("  ✗ {failure}"));
    }
    narrator.finish();
    context.cluster.stop_all().await;
    Ok(context.checks.report(failure))
}

async fn acts(context: &mut Context) -> Result<(), Failure> {
    normal::act(context).await?;
    let crashed = dead_primary::act(context).await?;
    lying_primary::act(context, crashed).await?;
    refusals::act(context).await?;
    eviction::act(context).await?;
    agreement::act(context).await?;
    accounts::act(context).await
}
