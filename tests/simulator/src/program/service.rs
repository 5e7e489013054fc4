//! The service of a simulated replica that runs the ledger.

use super::ledger::{MAX_KEY_BYTES, MAX_RESULT_BYTES, MAX_VALUE_BYTES, QUOTA_BYTES};
use super::process::{LedgerProgram, NAME};
use pbft_chunkmap::Sizes;
use pbft_message::{SequenceNumber, ServiceParameters};
use pbft_program::ProgramService;
use pbft_protocol::capabilities;
use pbft_protocol::service::{Context, GroupedRequest, Groups, Quota, RestoreError, Service, Snapshot, Usage, WriteLog};
use std::sync::Arc;

/// The genesis's description of the ledger. Its limits are low, so that passing one is cheap.
pub fn ledger_parameters() -> ServiceParameters {
    ServiceParameters {
        name: NAME.to_owned(),
        program: true,
        max_key_bytes: MAX_KEY_BYTES,
        max_value_bytes: MAX_VALUE_BYTES,
        max_result_bytes: MAX_RESULT_BYTES,
        ..ServiceParameters::default()
    }
}

/// The daemon's adapter with the ledger, a small quota, and an optional nondeterminism bug.
pub struct LedgerService {
    pub adapter: ProgramService,
    /// The sequence number from which the next group makes an extra write.
    diverges_at: Option<SequenceNumber>,
}

impl LedgerService {
    pub fn new(parameters: &ServiceParameters, diverges_at: Option<SequenceNumber>) -> Self {
        let adapter = ProgramService::new(Box::<LedgerProgram>::default(), parameters, Sizes::TINY);
        Self { adapter: adapter.expect("the ledger's hello fits the genesis"), diverges_at }
    }
}

impl Groups for LedgerService {
    fn execute_group(&mut self, requests: &[GroupedRequest<'_>]) -> Vec<Vec<Vec<u8>>> {
        if let Some(first) = requests.first()
            && self.diverges_at.take_if(|diverges_at| *diverges_at <= first.context.sequence).is_some()
        {
            self.adapter.execute(&first.context, b"note nobody asked");
        }
        self.adapter.execute_group(requests)
    }

    fn take_writes(&mut self) -> WriteLog {
        self.adapter.take_writes()
    }
}

impl Quota for LedgerService {
    fn first_version_with_quota(&self) -> u32 {
        self.adapter.first_version_with_quota()
    }

    /// A program's genesis cannot set a quota.
    fn set_quota(&mut self, _bytes: u64) {
        self.adapter.set_quota(QUOTA_BYTES as u64);
    }

    fn usage(&self) -> Option<Usage> {
        self.adapter.usage()
    }

    fn extra_replay_bytes(&self) -> u64 {
        self.adapter.extra_replay_bytes()
    }
}

#[deny(clippy::missing_trait_methods)]
impl Service for LedgerService {
    capabilities!(Groups, Quota, ..adapter);

    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        self.adapter.execute(context, operation)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.adapter.snapshot()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.adapter.restore(chunks)
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        self.adapter.changed_chunks()
    }

    fn max_version(&self) -> u32 {
        self.adapter.max_version()
    }

    fn set_version(&mut self, version: u32) {
        self.adapter.set_version(version);
    }
}
