//! The six acts of `pbft demo`. They run against real replica processes, with QUIC and journals on disk.
//!
//! - `normal`: four honest replicas answer 1,000 signed requests.
//! - `dead_primary`: the primary is killed, the view changes, and the replica restarts and catches up.
//! - `lying_primary`: a primary equivocates, and is caught with evidence that anyone can verify.
//! - `refusals`: forged, unauthorised, replayed and outdated requests have no effect.
//! - `eviction`: the liar is replaced, another replica is killed, and service goes on.
//! - `agreement`: the state roots are equal, and all answers match a reference model.

mod agreement;
mod checks;
mod context;
mod dead_primary;
mod eviction;
mod load;
mod lying_primary;
mod narrator;
mod normal;
mod operations;
mod refusals;

pub use checks::{Check, Report};
pub use narrator::Narrator;

use crate::failure::Failure;
use context::Context;
use std::path::Path;
use std::time::Duration;

/// The time limit for all acts together, so that the demo ends within a minute.
const TIME_LIMIT: Duration = Duration::from_secs(55);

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

async fn acts(context: &mut Context) -> Result<(), Failure> {
    normal::act(context).await?;
    dead_primary::act(context).await?;
    lying_primary::act(context).await?;
    refusals::act(context).await?;
    eviction::act(context).await?;
    agreement::act(context).await
}
