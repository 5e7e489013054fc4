//! `pbftd check`: finds what would stop a start, without changing the home or disturbing a running replica.

use crate::error::RunError;
use crate::setup::home::{Home, HomeError};
use crate::setup::membership::was_admitted;
use crate::setup::warnings::{config_warnings, genesis_warnings};
use crate::telemetry::http::HttpError;
use pbft_crypto::Digest;
use pbft_network::BindError;
use pbft_replica::{RecoveryError, choose_snapshot};
use pbft_storage::{Disk, FileDisk, Identity, Journal, LockError, OpenError, Snapshots, is_segment};
use rustix::fs::{Access, access};
use std::io::ErrorKind;
use std::net::{TcpListener, UdpSocket};

/// Returns the error that starting a replica from this home would give, or else a list of warnings.
///
/// Any service name is accepted, because the caller supplies the service. The data and ports of a running replica are not examined.
pub fn check(home: &Home) -> Result<Vec<String>, RunError> {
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
    let chain = if home.is_founder() { home.chain_in_file()? } else { home.chain()? };
    if !was_admitted(&chain, home.signing_key.public()) {
        return Err(home.not_a_member("a new member fetches that change when it first starts").into());
    }
    let mut warnings = Vec::new();
    for (file, found) in
        [(config, config_warnings(&home.config)), (home.path.join("genesis.toml"), genesis_warnings(&home.genesis))]
    {
        warnings.extend(found.into_iter().map(|warning| format!("{}: {warning}", file.display())));
    }
    let is_running = matches!(FileDisk::holder(&home.data()), Ok(Some(_)) | Err(LockError::Locked { .. }));
    if !is_running {
        warnings.extend(check_storage(home)?);
        warnings.extend(check_ports(home)?);
    }
    Ok(warnings)
}

/// Reads the journal and the newest snapshot, without taking the lock that a start needs. Returns a warning for a damaged snapshot.
fn check_storage(home: &Home) -> Result<Option<String>, RunError> {
    let path = home.data();
    let lock_error = |error| RunError::Home(HomeError::Lock(error));
    access(&path, Access::WRITE_OK).map_err(|error| lock_error(LockError::Io { directory: path.clone(), source: error.into() }))?;
    let mut disk = FileDisk::open_unlocked_to_read(&path).map_err(lock_error)?;
    let identity = home.data_identity()?;
    let failed = |error| RunError::from_recovery(path.clone(), error);
    check_journal(&mut disk, &identity).map_err(|error| failed(RecoveryError::Journal(error)))?;
    let (_, damaged) =
        choose_snapshot(&mut Snapshots::of(disk, &identity)).map_err(|error| failed(RecoveryError::Snapshot(error)))?;
    Ok(damaged.map(|error| format!("{}: {error}; the replica will recover from an older state", path.display())))
}

fn check_journal(disk: &mut FileDisk, identity: &Identity) -> Result<(), OpenError> {
    let summary = Journal::read(disk.share(), |_, _| {})?;
    let is_unbound = summary.identity == Identity { cluster: Digest::ZERO, ..*identity } && summary.records == 0;
    if summary.identity == *identity || is_unbound {
        return Ok(());
    }
    let file = disk.list()?.into_iter().rfind(|file| is_segment(file)).unwrap_or_default();
    Err(OpenError::Foreign { file, found: summary.identity })
}

/// Opens and closes each port. One that is in use gives only a warning, because it may be free by the time of the start.
fn check_ports(home: &Home) -> Result<Vec<String>, RunError> {
    let mut warnings = Vec::new();
    for address in [home.config.listen].into_iter().chain(home.config.listen_clients) {
        match UdpSocket::bind(address) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => warnings.push(BindError::AddressInUse { address }.to_string()),
            Err(source) => return Err(BindError::Socket { address: Some(address), source }.into()),
        }
    }
    let address = home.config.http_address();
    match TcpListener::bind(address) {
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::AddrInUse => warnings.push(HttpError::AddressInUse(address).to_string()),
        Err(source) => return Err(HttpError::Socket { address, source }.into()),
    }
    Ok(warnings)
}
