//! `pbftd check`: takes the steps of a start, without changing the home or disturbing a running replica.
//!
//! | step | shared with a start | difference |
//! |---|---|---|
//! | settings | `startup::prepare` | |
//! | keys | `epoch::admission::admit` | the key files are not switched |
//! | signer | `setup::signer::require_signer` | it is also timed |
//! | data | `startup::recover_replica` | changes stay in memory; skipped while the replica runs, or waits for its admission |
//! | ports | `epoch::peers::listening_settings`, `setup::tcp::ports` | each is closed at once |

use crate::clock::Clock;
use crate::epoch::admission::{Admitted, admit};
use crate::epoch::join::Search;
use crate::epoch::peers::listening_settings;
use crate::error::RunError;
use crate::ports::{Process, try_ports};
use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::keys::NEXT_KEY_FILES;
use crate::setup::routes::{overruled_address, unused_routes};
use crate::setup::runtime::block_on;
use crate::setup::signer::{check_signer, require_signer};
use crate::setup::warnings::genesis_warnings;
use crate::shared::roster::Roster;
use crate::startup::{RecoveryInputs, check_limits, prepare, recover_replica, verification_pool};
use crate::telemetry::disk_space::disk_space;
use pbft_crypto::SecretKey;
use pbft_message::{Chain, ReplicaId};
use pbft_os::key_path;
use pbft_os::process::holds_lock;
use pbft_protocol::agreement::NonVotingReason;
use pbft_protocol::execution::check_versions;
use pbft_protocol::service::Service;
use pbft_storage::{ChunkFiles, FileDisk, Identity, LockError, Overlay};
use pbft_text::size;
use rustix::fs::{Access, access};

/// Less free space than this may not hold the journal's next segment.
const MIN_FREE_BYTES: u64 = 64 << 20;

/// The replica that a start would run.
#[derive(Debug)]
#[non_exhaustive]
pub struct Prediction {
    /// The longest chain that the home and the other replicas prove.
    pub chain: Chain,
    /// The replica's id in the newest epoch, or `None` if it is not a member of that.
    pub replica: Option<ReplicaId>,
    /// Whether any epoch has admitted the replica's keys.
    pub is_admitted: bool,
    /// Whether the start would first complete a rotation of the keys.
    pub switches_keys: bool,
    /// Whether `ssh-agent` holds the signing key.
    pub has_external_key: bool,
    /// Doubtful settings, and conditions that need attention.
    pub warnings: Vec<String>,
}

/// Returns the error that starting a replica of `service` from this home would give, or else a list of warnings.
///
/// The service must be in its initial state. Checking `service.name` in the genesis is up to the caller. The data of a running
/// replica is not examined, and a warning says so.
///
/// It recovers the replica as a start does, and so takes as much time and memory. All changes to the data stay in memory. It also
/// fails if the batches of an ended epoch give another state than the replicas certified, or if a key in `ssh-agent` is too slow.
pub fn check_with<S: Service>(home: &Home, service: S) -> Result<Vec<String>, RunError> {
    check(home, Box::new(service), Vec::new()).map(|prediction| prediction.warnings)
}

/// Like [`check_with`], and also describes the replica. The caller's warnings about the service's settings are listed among those
/// about the genesis.
pub fn check(home: &Home, service: Box<dyn Service>, service_warnings: Vec<String>) -> Result<Prediction, RunError> {
    let mut home = home.clone();
    let doubtful_settings = prepare(&mut home)?;
    let process = process_of(&home);
    let search = (process == Process::Stopped).then_some(Search::Probe);
    let (admitted, outage) = match admit_on_own_thread(&home, search) {
        Err(outage @ RunError::Unanswered(_)) => (admit_on_own_thread(&home, None)?, Some(outage)),
        admitted => (admitted?, None),
    };
    let Admitted { next_keys, chain, identity } = admitted;
    let switches_keys = next_keys.is_some() || home.is_half_promoted();
    if switches_keys {
        home.check_promotion()?;
    }
    let waiting_keys = if switches_keys { None } else { home.next_keys()? };
    if let Some(keys) = next_keys {
        home = home.with_keys(keys);
    }
    // A founder is admitted without a look at the changes in its journal.
    let (newest, _) = home.read_membership(chain.clone());
    require_signer(&home.signing_key).map_err(RunError::Signer)?;
    check_lock(&home)?;
    let replica = newest.head().replica_with(home.signing_key.public());
    let is_admitted = newest.head().has_listed(home.signing_key.public());
    let is_removed = is_admitted && replica.is_none();
    let obstacle = match process {
        Process::Running(_) => Some("the replica is running: stop it and check again".to_owned()),
        Process::Stopped => outage.map(|outage| format!("{outage}. A start would wait for them")),
    };
    let of_data = if let Some(obstacle) = obstacle {
        check_without_data(&home, &newest, &identity, service)?;
        vec![format!("{} was not examined, because {obstacle}", home.data().display())]
    } else {
        try_recovery(&home, chain, &identity, service, is_removed)?
    };
    let roster = Roster::new(newest.clone(), home.signing_key.public(), home.config.replica);
    let of_ports = try_ports(&home, &listening_settings(&home, &roster), process)?;
    time_signers(&home, waiting_keys.as_ref().map(|[signing, _]| signing), &newest)?;

    let mut warnings = file_warnings(&home, &newest, doubtful_settings, service_warnings);
    if is_removed {
        warnings.push("this replica is not a member of the newest epoch, so it will stop soon after its start".to_owned());
    }
    if let Some(disk) = disk_space(&home.data()).filter(|disk| disk.free_bytes < MIN_FREE_BYTES) {
        let free = size::display(disk.free_bytes);
        warnings.push(format!("{}: only {free} are free, and a replica with a full disk does not vote", home.data().display()));
    }
    warnings.extend(of_data);
    warnings.extend(of_ports);
    let has_external_key = home.signing_key.is_external();
    Ok(Prediction { chain: newest, replica, is_admitted, switches_keys, has_external_key, warnings })
}

fn process_of(home: &Home) -> Process {
    match FileDisk::holder(&home.data()) {
        // An id from another container names an unrelated process here, or none.
        Ok(Some(pid)) => Process::Running(holds_lock(pid, &home.data().join("LOCK")).then_some(pid)),
        Err(LockError::Locked { .. }) => Process::Running(None),
        _ => Process::Stopped,
    }
}

/// The caller may be inside a runtime, in which no other can run.
fn admit_on_own_thread(home: &Home, search: Option<Search>) -> Result<Admitted, RunError> {
    let run = || block_on(admit(home, search));
    let ended = std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| RunError::Panicked("check"))?;
    ended.map_err(RunError::Thread)?
}

/// Fails if a start could not create and lock the lock file.
fn check_lock(home: &Home) -> Result<(), HomeError> {
    let path = home.data();
    access(&path, Access::WRITE_OK).map_err(|error| LockError::Io { directory: path.clone(), source: error.into() })?;
    Ok(FileDisk::check_lock_file(&path)?)
}

/// Recovers the replica without the lock that a start needs. Warns of a damaged or missing snapshot, and if it will not vote
/// although no change has removed it.
fn try_recovery(
    home: &Home,
    chain: Chain,
    identity: &Identity,
    service: Box<dyn Service>,
    is_removed: bool,
) -> Result<Vec<String>, RunError> {
    let path = home.data();
    let disk = FileDisk::open_unlocked_to_read(&path).map_err(HomeError::Lock)?;
    let disks = (Overlay::new(disk.share()), Overlay::new(disk.share()), Overlay::new(disk));
    let inputs = RecoveryInputs { home, identity, disks, chain, clock: Clock::start(), pool: &verification_pool()? };
    let recovered = recover_replica(inputs, service)?;
    if let Some(sequence) = recovered.diverged {
        return Err(RunError::ReplayDiffers { path, sequence });
    }
    let damaged =
        recovered.damaged.map(|error| format!("{error}; the replica will recover from an older state, or from its peers"));
    let silent = match recovered.replica.non_voting_reason().filter(|_| !is_removed) {
        Some(NonVotingReason::Halted(alarm)) => Some(format!("the replica has halted, and will start without voting: {alarm}")),
        Some(NonVotingReason::Learner) => Some("the replica never votes under its present key: see pbft member restore".to_owned()),
        Some(NonVotingReason::Repairing(_)) => {
            Some("the replica is under repair, and votes once it has fetched a state".to_owned())
        }
        _ => None,
    };
    Ok(damaged.into_iter().chain(silent).map(|warning| format!("{}: {warning}", path.display())).collect())
}

/// Takes the steps of a recovery that need neither the journal nor a snapshot. A running replica keeps changing those, and
/// a newcomer can be recovered only with the change that admits it.
fn check_without_data(home: &Home, chain: &Chain, identity: &Identity, mut service: Box<dyn Service>) -> Result<(), RunError> {
    home.check_admitted_keys(chain)?;
    let unsupported = |reason| HomeError::Config { path: home.path.clone(), reason };
    check_versions(chain.head(), &service).map_err(|error| unsupported(error.to_string()))?;
    let mut disk = FileDisk::open_unlocked_to_read(&home.data()).map_err(HomeError::Lock)?;
    // A replica that has chunk files unpacked its initial state, and that state may not fit in memory.
    if !ChunkFiles::open_to_read(&mut disk).is_ok_and(|files| files.is_some_and(|files| files.counts().files > 0)) {
        home.load_initial_state(identity, &mut service, None)?;
    }
    Ok(check_limits(home, chain)?)
}

/// Times the external signing keys: the one to run with, and one that still waits for a rotation.
fn time_signers(home: &Home, waiting_key: Option<&SecretKey>, chain: &Chain) -> Result<(), HomeError> {
    let log_window = chain.head().amended().parameters.log_window;
    let time = |key: &SecretKey, name: &str| {
        check_signer(key, log_window, home.config.timing.base_timeout).map_err(|problem| HomeError::Config {
            path: key_path(&home.path, name),
            reason: format!("the replica would start, but this key is not fit for use: {problem}"),
        })
    };
    time(&home.signing_key, "signing.key")?;
    waiting_key.map_or(Ok(()), |key| time(key, NEXT_KEY_FILES[0]))
}

/// Completes the warnings about `config.toml` and the genesis, and names the file in each.
fn file_warnings(home: &Home, chain: &Chain, mut of_config: Vec<String>, of_service: Vec<String>) -> Vec<String> {
    let routes = &home.config.routes;
    of_config.extend(unused_routes(routes, &home.config.replicas, chain));
    of_config.extend(overruled_address(routes, home, chain));
    let of_genesis = [genesis_warnings(&home.genesis), of_service].concat();
    let mut warnings = Vec::new();
    for (name, found) in [("config.toml", of_config), ("genesis.toml", of_genesis)] {
        let file = home.path.join(name);
        warnings.extend(found.into_iter().map(|warning| format!("{}: {warning}", file.display())));
    }
    warnings
}
