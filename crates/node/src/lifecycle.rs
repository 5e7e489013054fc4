//! Runs a replica from its admission to its removal, through any rotations of its keys (R22).

use crate::epoch::admission::{Admitted, admit};
use crate::epoch::join::Search;
use crate::error::RunError;
use crate::run::{Ended, Run, run_with_keys};
use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::membership::was_admitted;
use crate::setup::signer::require_signer;
use crate::startup::prepare;
use pbft_crypto::SecretKey;
use pbft_os::{NonBlockingLog, forbid_inspection};
use pbft_protocol::Outbound;
use pbft_protocol::service::Service;
use pbft_storage::LockError;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// After a rotation or the loss of a chunk file, the ports and the lock of the previous run are awaited for this long.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs one replica of `service` until `stop` is cancelled or a change removes it. Needs a multi-threaded tokio runtime.
///
/// `outbound` intercepts outgoing messages; an honest replica passes `None`. After a rotation of its keys, the replica must be
/// started again; [`run_with`] does that by itself.
///
/// A daemon for your own service needs little more than the following. Checking `service.name` in the genesis is up to you.
///
/// ```no_run
/// use pbft_node::{Home, LogFormat, block_on, run, start_logging, stop_on_signals};
/// # use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
/// # struct YourService;
/// # impl Service for YourService {
/// #     fn execute(&mut self, _: &Context, _: &[u8]) -> Vec<u8> { Vec::new() }
/// #     fn snapshot(&self) -> std::sync::Arc<dyn Snapshot> { std::sync::Arc::new(Vec::<u8>::new()) }
/// #     fn restore(&mut self, _: Vec<Vec<u8>>) -> Result<(), RestoreError> { Ok(()) }
/// # }
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     start_logging(LogFormat::Text);
///     let home = Home::load("net/replica-0".as_ref())?;
///     block_on(async { Ok(run(home, YourService, None, stop_on_signals()?).await?) })?
/// }
/// ```
pub async fn run<S: Service>(home: Home, service: S, outbound: Option<Outbound>, stop: CancellationToken) -> Result<(), RunError> {
    let mut service: Option<Box<dyn Service>> = Some(Box::new(service));
    run_all_keys(home, || Ok(service.take()), outbound, stop).await
}

/// Like [`run()`], but creates the service with `new_service`, and so continues by itself after a rotation of its keys
/// or the loss of a chunk file.
pub async fn run_with<S: Service>(
    home: Home,
    mut new_service: impl FnMut() -> S,
    outbound: Option<Outbound>,
    stop: CancellationToken,
) -> Result<(), RunError> {
    run_all_keys(home, || Ok(Some(Box::new(new_service()))), outbound, stop).await
}

/// Like [`run_with`], for a service whose creation can fail. The replica then stops with [`RunError::NoService`].
pub async fn try_run_with<E: std::error::Error + Send + Sync + 'static>(
    home: Home,
    mut new_service: impl FnMut() -> Result<Box<dyn Service>, E>,
    outbound: Option<Outbound>,
    stop: CancellationToken,
) -> Result<(), RunError> {
    let mut create = || new_service().map_err(|error| RunError::NoService(error.into()));
    // A newcomer may wait long for its admission, so a mistake must show before that.
    let mut first = Some(create()?);
    run_all_keys(home, || first.take().map_or_else(&mut create, Ok).map(Some), outbound, stop).await
}

async fn run_all_keys(
    mut home: Home,
    mut new_service: impl FnMut() -> Result<Option<Box<dyn Service>>, RunError>,
    mut outbound: Option<Outbound>,
    stop: CancellationToken,
) -> Result<(), RunError> {
    forbid_inspection();
    let _log = NonBlockingLog::begin();
    for warning in prepare(&mut home)? {
        tracing::warn!(event = "doubtful_setting", "{warning}");
    }
    home = home.finish_promotion()?;
    let Some(admitted) = stop.run_until_cancelled(admit(&home, Some(Search::Join))).await else { return Ok(()) };
    let Admitted { next_keys, mut chain, identity } = admitted?;
    if let Some(keys) = next_keys {
        home = promote(&home, keys)?;
    }
    let (mut home, mut restarted_at, mut damage, mut damaged_chunks) = (Arc::new(home), None, None, 0);
    loop {
        let rotated = || HomeError::Config {
            path: home.path.join("keys"),
            reason: "the keys have been rotated: start the replica again".to_owned(),
        };
        require_signer(&home.signing_key).map_err(RunError::Signer)?;
        let service = new_service()?.ok_or_else(|| damage.take().unwrap_or_else(|| rotated().into()))?;
        let run = Run { home: home.clone(), chain: chain.clone(), identity, service, outbound: outbound.take(), damaged_chunks };
        match run_boxed(run, &stop).await {
            Ok(Ended::Stopped) => return Ok(()),
            Ok(Ended::Retired(newest)) => {
                let Some(keys) = home.next_keys()?.filter(|[signing, _]| was_admitted(&newest, signing.public())) else {
                    return Ok(());
                };
                (home, chain, restarted_at) = (Arc::new(promote(&home, keys)?), newest, Some(Instant::now()));
            }
            Err(error) if let Some(cause) = error.lost_file() => {
                tracing::error!(
                    event = "damaged_chunk",
                    error = cause,
                    "a file of the state is damaged or missing, check the disk: recovering to fetch it from the other replicas"
                );
                (damage, restarted_at, damaged_chunks) = (Some(error), Some(Instant::now()), damaged_chunks.saturating_add(1));
            }
            Err(error) if error.is_repaired() => {
                tracing::info!(event = "snapshot_repaired", "the missing files of the snapshot are back: recovering from it");
                damage = Some(error);
                restarted_at = Some(Instant::now());
                damaged_chunks = damaged_chunks.max(1);
            }
            Err(error) if is_still_held(&error) && restarted_at.is_some_and(|at| at.elapsed() < RELEASE_TIMEOUT) => {
                sleep(RELEASE_POLL_INTERVAL).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// The box has the daemon compiled once, here. A bare future would be compiled again in each program that awaits it.
#[inline(never)]
fn run_boxed(run: Run, stop: &CancellationToken) -> Pin<Box<dyn Future<Output = Result<Ended, RunError>> + Send + '_>> {
    Box::pin(run_with_keys(run, stop))
}

fn promote(home: &Home, keys: [SecretKey; 2]) -> Result<Home, HomeError> {
    let rest = if home.signing_key.is_external() { "; destroy the old signing key in its HSM" } else { " and erased the old ones" };
    let home = home.promote(keys)?;
    tracing::info!(event = "keys_rotated", signing_key = %home.signing_key.public(), "switched to the new keys{rest}");
    Ok(home)
}

const fn is_still_held(error: &RunError) -> bool {
    error.is_port_in_use() || matches!(error, RunError::Home(HomeError::Lock(LockError::Locked { .. })))
}
