//! Runs the acts in order, within a time limit.

use crate::checks::Report;
use crate::context::Context;
use crate::narrator::Narrator;
use crate::{accounts, agreement, dead_primary, eviction, lying_primary, normal, refusals};
use pbft_command::failure::Failure;
use std::path::Path;
use std::time::Duration;

/// The time limit for all acts together. It ends a demo that hangs, and leaves time for a slow or emulated machine.
const TIME_LIMIT: Duration = Duration::from_secs(180);

/// Runs all acts on a new network in `home`. Returns an error only if the cluster does not start; later problems are reported
/// as failed checks.
pub async fn run_acts(home: &Path, narrator: &Narrator) -> Result<Report, Failure> {
    let mut context = Context::set_up(home, narrator.clone()).await?;
    let ended = tokio::time::timeout(TIME_LIMIT, acts(&mut context)).await;
    let interruption = match ended {
        Ok(Ok(())) => None,
        Ok(Err(failure)) => Some(failure.message),
        Err(_) => Some(format!("the demo did not finish within {} s", TIME_LIMIT.as_secs())),
    };
    narrator.finish();
    context.cluster.stop_all().await;
    Ok(context.checks.report(interruption.as_deref()))
}

pub(crate) async fn acts(context: &mut Context) -> Result<(), Failure> {
    normal::act(context).await?;
    let crashed = dead_primary::act(context).await?;
    lying_primary::act(context, crashed).await?;
    refusals::act(context).await?;
    eviction::act(context).await?;
    agreement::act(context).await?;
    accounts::act(context).await
}
