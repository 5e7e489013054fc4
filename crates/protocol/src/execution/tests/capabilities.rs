//! Tests that a service gets the settings that its capabilities ask for (R22).

use super::fixture::genesis;
use crate::capabilities;
use crate::execution::BatchExecutor;
use crate::service::{Capabilities, Capability, Context, GenesisSettings, Quota, RestoreError, Service, Snapshot, Usage};
use pbft_message::ServiceSettings;
use std::sync::Arc;

/// Records its settings.
#[derive(Debug, Default, PartialEq)]
struct Limited {
    first_version_with_quota: u32,
    version: Option<u32>,
    quota: Option<u64>,
}

impl Quota for Limited {
    fn first_version_with_quota(&self) -> u32 {
        self.first_version_with_quota
    }

    fn set_quota(&mut self, bytes: u64) {
        self.quota = Some(bytes);
    }

    fn usage(&self) -> Option<Usage> {
        None
    }
}

impl Service for Limited {
    capabilities!(Quota);

    fn execute(&mut self, _context: &Context, _operation: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(Vec::new())
    }

    fn restore(&mut self, _chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        Ok(())
    }

    fn max_version(&self) -> u32 {
        3
    }

    fn set_version(&mut self, version: u32) {
        self.version = Some(version);
    }
}

/// Adds one capability to those of the inner service.
struct FromGenesis(Limited);

impl GenesisSettings for FromGenesis {}

impl Service for FromGenesis {
    capabilities!(GenesisSettings, ..0);

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        self.0.execute(context, operation)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.0.snapshot()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.0.restore(chunks)
    }

    fn max_version(&self) -> u32 {
        self.0.max_version()
    }

    fn set_version(&mut self, version: u32) {
        self.0.set_version(version);
    }
}

fn limited(first_version_with_quota: u32) -> Limited {
    Limited { first_version_with_quota, ..Limited::default() }
}

/// The service after its start on a genesis with version 3 and a quota of 4096 bytes.
fn started<S: Service>(service: S) -> S {
    let mut genesis = genesis();
    genesis.set_service_settings(ServiceSettings { version: 3, quota_bytes: 4096 });
    BatchExecutor::new(Arc::new(genesis), service).into_service()
}

#[test]
fn r22_only_a_service_that_asks_for_it_starts_at_the_version_of_the_genesis() {
    assert_eq!(started(limited(2)), limited(2));
    assert_eq!(started(FromGenesis(limited(2))).0, Limited { version: Some(3), quota: Some(4096), ..limited(2) });
}

#[test]
fn r22_a_service_that_the_genesis_names_starts_at_its_first_version() {
    let mut genesis = genesis();
    genesis.service.name = "limited".to_owned();
    genesis.set_service_settings(ServiceSettings { version: 3, quota_bytes: 4096 });
    let service = BatchExecutor::new(Arc::new(genesis), limited(2)).into_service();
    assert_eq!(service, Limited { version: Some(3), quota: Some(4096), ..limited(2) });
}

#[test]
fn r22_a_service_can_have_a_quota_at_version_1() {
    assert_eq!(started(limited(1)), Limited { quota: Some(4096), ..limited(1) });
}

#[test]
fn a_boxed_service_keeps_its_own_capabilities_and_those_that_it_passes_on() {
    let mut service: Box<dyn Service> = Box::new(FromGenesis(limited(1)));
    let found = [Capability::GenesisSettings, Capability::Quota, Capability::Clock].map(|wanted| service.has(wanted));
    assert_eq!(found, [true, true, false]);
    assert!(service.as_quota_mut().is_some() && service.as_clock_mut().is_none());
}
