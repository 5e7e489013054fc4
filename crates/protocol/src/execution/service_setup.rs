//! Gives a service the version, the quota and the first policy of its cluster (R22, R28).

use crate::service::{Capabilities, Capability, Service};
use pbft_message::{ChangeError, Configuration, Genesis, NEWEST_PROTOCOL};

/// The version at which a configuration makes the service run.
pub(super) fn service_version(configuration: &Configuration, service: &impl Service) -> u32 {
    let version = configuration.service_version();
    let genesis = configuration.genesis();
    let is_raised = version > genesis.service_settings().version;
    // Only the default service's genesis may have been written for another service than the one that runs.
    if is_raised || !genesis.has_default_service() || service.has(Capability::GenesisSettings) { version } else { 1 }
}

/// Checks that this build and its service can run a configuration.
pub fn check_versions(configuration: &Configuration, service: &impl Service) -> Result<(), ChangeError> {
    let parameters = &configuration.genesis().service;
    let implementer = if parameters.program { format!("the program {:?}", parameters.name) } else { "this build".to_owned() };
    let versions = [
        ("this build", "protocol", u32::from(configuration.protocol_version()), u32::from(NEWEST_PROTOCOL)),
        (implementer.as_str(), "service", service_version(configuration, service), service.max_version()),
    ];
    match versions.into_iter().find(|(_, _, wanted, max)| wanted > max) {
        Some((subject, kind, wanted, max)) => {
            Err(ChangeError::Unsupported(format!("{subject} has {kind} version {max}, not {wanted}: upgrade it first")))
        }
        None => Ok(()),
    }
}

/// Passes a configuration's versions and quota to a service that implements that version.
pub(super) fn configure(service: &mut impl Service, configuration: &Configuration) {
    let version = service_version(configuration, service);
    if version > service.max_version() {
        return;
    }
    if version > 1 {
        service.set_version(version);
    }
    if let Some(groups) = service.as_groups_mut() {
        groups.set_protocol_version(configuration.protocol_version());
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
