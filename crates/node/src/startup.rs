//! The steps of a start that read the home. `pbftd check` runs the same steps on a disk that keeps its changes in memory.

use crate::clock::Clock;
use crate::error::RunError;
use crate::ports::check_collisions;
use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::recovery;
use crate::setup::safe_range::make_safe;
use crate::setup::warnings::config_warnings;
use pbft_message::{Authenticator, Chain, Signer};
use pbft_protocol::agreement::Config;
use pbft_protocol::service::Service;
use pbft_replica::{Recovered, RecoveryError, recover_successor};
use pbft_storage::{ChunkFiles, Disk, Identity, Journal};
use rayon::{ThreadPool, ThreadPoolBuilder};
use std::io;

/// The reason why recovery failed.
enum Failure {
    InitialState(HomeError),
    Data(RecoveryError),
}

impl From<RecoveryError> for Failure {
    fn from(error: RecoveryError) -> Self {
        Self::Data(error)
    }
}

/// The first step: replaces unsafe settings, and refuses a home without a journal or with ports that collide. Returns a warning for
/// each doubtful setting.
pub fn prepare(home: &mut Home) -> Result<Vec<String>, HomeError> {
    let warnings = config_warnings(&home.config);
    make_safe(&mut home.config);
    home.check_data()?;
    check_collisions(home)?;
    Ok(warnings)
}

/// Creates the verification pool: one thread per CPU, named `pbft-verify-N`.
pub fn verification_pool() -> Result<ThreadPool, RunError> {
    let pool = ThreadPoolBuilder::new().thread_name(|number| format!("pbft-verify-{number}")).build();
    pool.map_err(|error| RunError::Thread(io::Error::other(error)))
}

/// The inputs of a recovery, apart from the service.
pub struct RecoveryInputs<'a, D> {
    pub home: &'a Home,
    /// The identity of the data directory.
    pub identity: &'a Identity,
    /// Three handles to the data directory.
    pub disks: (D, D, D),
    /// A chain that admits the home's keys.
    pub chain: Chain,
    pub clock: Clock,
    /// Verifies the journal's signatures.
    pub pool: &'a ThreadPool,
}

/// Recovers the core and the executor from the initial state, the journal and the newest snapshot, and checks that this build and
/// its settings can run the epoch found there.
pub fn recover_replica<D: Disk, S: Service>(inputs: RecoveryInputs<'_, D>, service: S) -> Result<Recovered<D, S>, RunError> {
    let RecoveryInputs { home, identity, mut disks, chain, clock, pool } = inputs;
    home.check_admitted_keys(&chain)?;
    Journal::bind(&mut disks.0, identity).map_err(|source| RunError::Disk { path: home.data(), source })?;
    let signer = Signer::new(home.config.replica, *chain.head().domain(), home.signing_key.clone());
    let authenticator = Authenticator::for_chain(chain);
    let config = Config { authenticator, timing: home.config.timing.timing(), limits: home.config.limits.limits() };
    tracing::info!(event = "recovering", data = %home.data().display(), "reading the journal and the newest snapshot");
    let verify = |authenticator: &Authenticator, records| pool.install(|| recovery::verify(authenticator, records));
    let load_initial = |service: &mut S, files: Option<&ChunkFiles>| {
        home.load_initial_state(identity, service, files).map_err(Failure::InitialState)
    };
    let recovered = match recover_successor(disks, identity, (service, load_initial), config, signer, clock.now(), verify) {
        Ok(recovered) => recovered,
        Err(Failure::InitialState(error)) => return Err(error.into()),
        Err(Failure::Data(error)) => return Err(RunError::from_recovery(home.data(), error)),
    };
    log_findings(&recovered);
    if let Some(files) = recovered.snapshots.chunk_files() {
        files.set_cache_bytes(home.config.storage.cache_bytes);
    }
    check_limits(home, recovered.replica.chain())?;
    let unsupported = |reason| HomeError::Config { path: home.path.clone(), reason };
    recovered.executor.check_versions().map_err(|error| unsupported(error.to_string()))?;
    Ok(recovered)
}

/// Checks the limits in `config.toml` against the parameters of the newest epoch.
pub fn check_limits(home: &Home, chain: &Chain) -> Result<(), HomeError> {
    let problem = home.config.limits.problem(&chain.head().amended().parameters);
    problem.map_or(Ok(()), |reason| Err(HomeError::Config { path: home.path.join("config.toml"), reason }))
}

fn log_findings<D, S>(recovered: &Recovered<D, S>) {
    if let Some(torn) = &recovered.torn {
        tracing::warn!(
            event = "torn_tail",
            file = torn.file,
            offset = torn.offset,
            bytes = torn.bytes,
            "truncated a torn write at the end of the journal; it was never acknowledged"
        );
    }
    if let Some(damaged) = &recovered.damaged {
        tracing::error!(
            event = "damaged_snapshot",
            error = %damaged,
            "a snapshot is damaged or missing, check the disk: recovering from an older state, using the journal or state transfer"
        );
    }
}
