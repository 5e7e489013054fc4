//! Gives a service the version, the quota and the first policy of its cluster (R22, R28).

use crate::service::{Capabilities, Capability, Rounds, Service};
use pbft_message::{ChangeError, Configuration, Genesis, NEWEST_PROTOCOL};
use std::sync::Arc;

/// The version at which a configuration makes the service run.
pub(super) fn service_version(configuration: &Configuration, service: &impl Service) -> u32 {
    let version = configuration.service_version();
    let genesis = configuration.genesis();
    let is_raised = version > genesis.service_settings().version;
    // Only the default service's genesis may have been written for another service than the one that runs.
    if is_raised || !genesis.has_default_service() || service.has(Capability::GenesisSettings) { version } else { 1 }
}

/// Checks that this build and its service can run a configuration. A replica goes on without its program, so that is not checked.
pub fn check_versions(configuration: &Configuration, service: &impl Service) -> Result<(), ChangeError> {
    require("this build", "protocol", configuration.protocol_version().into(), NEWEST_PROTOCOL.into())?;
    if service.has(Capability::Rounds) {
        return Ok(());
    }
    require("this build", "service", service_version(configuration, service), service.max_version())
}

/// Checks that this replica's program has the version to which a change raises the service.
pub(super) fn check_program_version(
    current: &Configuration,
    next: &Configuration,
    service: &impl Service,
) -> Result<(), ChangeError> {
    if !service.has(Capability::Rounds) || next.service_version() == current.service_version() {
        return Ok(());
    }
    if let Some(obstacle) = service.as_rounds().and_then(Rounds::obstacle).filter(|_| service.max_version() == 0) {
        return Err(ChangeError::Unsupported(obstacle.to_string()));
    }
    require(&format!("the program {:?}", next.amended().service.name), "service", next.service_version(), service.max_version())
}

fn require(subject: &str, kind: &str, wanted: u32, max: u32) -> Result<(), ChangeError> {
    if wanted <= max {
        return Ok(());
    }
    Err(ChangeError::Unsupported(format!("{subject} has {kind} version {max}, not {wanted}: upgrade it first")))
}

/// Passes a configuration's versions and quota to a service that implements that version.
pub(super) fn configure(service: &mut impl Service, configuration: &Arc<Configuration>) {
    let version = service_version(configuration, service);
    if let Some(rounds) = service.as_rounds_mut() {
        rounds.configure(configuration);
    } else if version > service.max_version() {
        return;
    }
    if version > 1 {
        service.set_version(version);
    }
    if let Some(quota) = service.as_quota_mut().filter(|quota| version >= quota.first_version_with_quota()) {
        quota.set_quota(configuration.service_settings().quota_bytes);
    }
}

/// Sets the policy with which a cluster starts. A successor keeps the one that it has inherited.
pub(super) fn set_first_policy(service: &mut impl Service, genesis: &Genesis) {
    let Some(access) = service.as_access_control_mut() else { return };
    if genesis.has_accounts() && access.policy().is_some_and(|policy| policy.revision == 0) {
        access.require_accounts(genesis);
    }
}
