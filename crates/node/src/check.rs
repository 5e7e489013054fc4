//! `pbftd check`: finds what would stop a start, without changing the home or disturbing a running replica.

use crate::clock::Clock;
use crate::epoch::join::{Admission, Search, find_admission};
use crate::error::RunError;
use crate::setup::home::Home;
use crate::setup::home_error::HomeError;
use crate::setup::keys::NEXT_KEY_FILES;
use crate::setup::membership::was_admitted;
use crate::setup::routes::{overruled_addresses, unused_routes};
use crate::setup::runtime::block_on;
use crate::setup::signer::check_signer;
use crate::setup::tcp;
use crate::setup::transport::checked_address;
use crate::setup::warnings::{config_warnings, genesis_warnings};
use crate::startup::{RecoveryInputs, check_limits, recover_replica, verification_pool};
use crate::telemetry::disk_space::disk_space;
use crate::telemetry::http::HttpError;
use pbft_crypto::{SecretKey, key_path};
use pbft_files::size;
use pbft_message::Chain;
use pbft_network::BindError;
use pbft_protocol::agreement::NonVotingReason;
use pbft_protocol::execution::check_versions;
use pbft_protocol::service::Service;
use pbft_storage::{ChunkFiles, FileDisk, Identity, LockError, Overlay};
use rustix::fs::{Access, access};
use std::io::ErrorKind;
use std::net::{TcpListener, UdpSocket};

/// Less free space than this may not hold the journal's next segment.
const MIN_FREE_BYTES: u64 = 64 << 20;

/// Returns the error that starting a replica of `service` from this home would give, or else a list of warnings.
///
/// The service must be in its initial state. Checking `service.name` in the genesis is up to the caller. The data and ports of a
/// running replica are not examined, and a warning says so.
///
/// It recovers the replica as a start does, and so takes as much time and memory. All changes to the data stay in memory. It also
/// fails if the batches of an ended epoch give another state than the replicas certified.
pub fn check_with<S: Service>(home: &Home, service: S) -> Result<Vec<String>, RunError> {
    check(home, Box::new(service), Vec::new())
}

/// Like [`check_with`], and lists the caller's warnings about the service's settings among those about the genesis.
pub fn check(home: &Home, mut service: Box<dyn Service>, service_warnings: Vec<String>) -> Result<Vec<String>, RunError> {
    home.check_data()?;
    let config = home.path.join("config.toml");
    if let Some(address) = home.config.repeated_address() {
        let reason = format!("replicas lists {address:?} twice; each replica needs its own address");
        return Err(HomeError::Config { path: config, reason }.into());
    }
    // Command-line options may have changed the addresses since the home was loaded.
    if let Some(reason) = home.config_problem() {
        return Err(HomeError::Config { path: config, reason }.into());
    }
    // A start reads these too, and stops if they are malformed.
    let routes = home.routes()?;
    let next_keys = home.next_keys()?;
    let (chain, owner) = home.read_membership(home.chain_in_file()?);
    let is_running = matches!(FileDisk::holder(&home.data()), Ok(Some(_)) | Err(LockError::Locked { .. }));
    // Connecting with the keys of a running replica would disturb it.
    let chain = if is_running || was_admitted(&chain, home.signing_key.public()) { chain } else { fetch_admission(home, chain)? };
    let identity = home.identity_in(&chain, owner);
    check_signers(home, next_keys.as_ref().map(|[signing, _]| signing), &chain)?;
    let mut warnings = Vec::new();
    let replicas = &home.config.replicas;
    let of_config =
        [config_warnings(&home.config), unused_routes(&routes, replicas, &chain), overruled_addresses(&routes, replicas, &chain)];
    let of_genesis = [genesis_warnings(&home.genesis), service_warnings];
    for (file, found) in [(config, of_config.concat()), (home.path.join("genesis.toml"), of_genesis.concat())] {
        warnings.extend(found.into_iter().map(|warning| format!("{}: {warning}", file.display())));
    }
    if chain.head().replica_with(home.signing_key.public()).is_none() && next_keys.is_none() {
        warnings.push("this replica is not a member of the newest epoch, so it will stop soon after its start".to_owned());
    }
    if let Some(disk) = disk_space(&home.data()).filter(|disk| disk.free_bytes < MIN_FREE_BYTES) {
        let free = size::display(disk.free_bytes);
        warnings.push(format!("{}: only {free} are free, and a replica with a full disk does not vote", home.data().display()));
    }
    if is_running {
        let unsupported = |reason| HomeError::Config { path: home.path.clone(), reason };
        check_versions(chain.head(), &service).map_err(|error| unsupported(error.to_string()))?;
        let data = home.data();
        let mut disk = FileDisk::open_unlocked_to_read(&data).map_err(HomeError::Lock)?;
        // A replica that has chunk files unpacked its initial state, and that state may not fit in memory.
        if !ChunkFiles::open_to_read(&mut disk).is_ok_and(|files| files.is_some_and(|files| files.counts().files > 0)) {
            home.load_initial_state(&identity, &mut service, None)?;
        }
        check_limits(home, &chain)?;
        warnings.push(format!("{} was not examined, because the replica is running: stop it and check again", data.display()));
    } else {
        warnings.extend(try_recovery(home, (chain, identity), service)?);
        warnings.extend(check_ports(home)?);
        warnings.extend(tcp::check(home)?);
    }
    Ok(warnings)
}

/// Tries the external signing keys: the present one, and the one that waits for a rotation.
fn check_signers(home: &Home, next_key: Option<&SecretKey>, chain: &Chain) -> Result<(), HomeError> {
    let log_window = chain.head().amended().parameters.log_window;
    let timeout = home.config.timing.timing().base_timeout;
    let check = |key: &SecretKey, name: &str| check_signer(key, &key_path(&home.path, name), log_window, timeout);
    check(&home.signing_key, "signing.key")?;
    next_key.into_iter().try_for_each(|key| check(key, NEXT_KEY_FILES[0]))
}

/// Asks the members for the change that admits a newcomer, as its first start does. The caller may be inside a runtime, so this
/// uses a thread of its own.
fn fetch_admission(home: &Home, chain: Chain) -> Result<Chain, RunError> {
    let search = || block_on(find_admission(home, chain, [&home.signing_key, &home.transport_key], Search::Probe));
    let ended = std::thread::scope(|scope| scope.spawn(search).join()).map_err(|_| RunError::Panicked("check"))?;
    match ended.map_err(RunError::Thread)?? {
        Admission::Admitted(chain) => Ok(chain),
        Admission::Unknown(cause) => Err(home.not_a_member(cause).into()),
    }
}

/// Recovers the replica without the lock that a start needs. Warns of a damaged or missing snapshot, and if it will not vote.
fn try_recovery(home: &Home, (chain, identity): (Chain, Identity), service: Box<dyn Service>) -> Result<Vec<String>, RunError> {
    let path = home.data();
    let writable = access(&path, Access::WRITE_OK).map_err(|error| LockError::Io { directory: path.clone(), source: error.into() });
    writable.and_then(|()| FileDisk::check_lock_file(&path)).map_err(HomeError::Lock)?;
    let disk = FileDisk::open_unlocked_to_read(&path).map_err(HomeError::Lock)?;
    let disks = (Overlay::new(disk.share()), Overlay::new(disk.share()), Overlay::new(disk));
    let inputs = RecoveryInputs { home, identity: &identity, disks, chain, clock: Clock::start(), pool: &verification_pool()? };
    let recovered = recover_replica(inputs, service)?;
    if let Some(sequence) = recovered.diverged {
        return Err(RunError::ReplayDiffers { path, sequence });
    }
    let damaged =
        recovered.damaged.map(|error| format!("{error}; the replica will recover from an older state, or from its peers"));
    let silent = match recovered.replica.non_voting_reason() {
        Some(NonVotingReason::Halted(alarm)) => Some(format!("the replica has halted, and will start without voting: {alarm}")),
        Some(NonVotingReason::Learner) => Some("the replica never votes under its present key: see pbft member restore".to_owned()),
        Some(NonVotingReason::Repairing(_)) => {
            Some("the replica is under repair, and votes once it has fetched a state".to_owned())
        }
        _ => None,
    };
    Ok(damaged.into_iter().chain(silent).map(|warning| format!("{}: {warning}", path.display())).collect())
}

/// Opens and closes each port. One that is in use gives only a warning, because it may be free by the time of the start.
fn check_ports(home: &Home) -> Result<Vec<String>, RunError> {
    let mut warnings = Vec::new();
    for address in [home.config.listen].into_iter().chain(home.config.listen_clients) {
        match UdpSocket::bind(checked_address(address)) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => warnings.push(BindError::AddressInUse { address }.to_string()),
            Err(source) => return Err(BindError::Socket { address: Some(address), source }.into()),
        }
    }
    let address = home.config.http_address();
    match TcpListener::bind(checked_address(address)) {
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::AddrInUse => warnings.push(HttpError::AddressInUse(address).to_string()),
        Err(source) => return Err(HttpError::Socket { address, source }.into()),
    }
    Ok(warnings)
}
