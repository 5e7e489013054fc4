//! The store's implementations of the engine's capabilities.

use super::KeyValueStore;
use super::prefetch::MAX_PREFETCH_BYTES;
use crate::kv::fetch::Counts;
use crate::kv::snapshot;
use crate::kv::version::StoreVersion;
use crate::kv::{AccountStatus, Command, FetchQuestion, Operation, Query};
use pbft_chunkmap::{Chunk, ChunkStore, Error as StorageError};
use pbft_message::{AccessEvent, Blobs, ClientId, Genesis, PolicyRefusal, codec};
use pbft_protocol::service::{
    AccessControl, AccountMetrics, Clients, Clock, ClockReading, ClockReports, Context, FetchProgress, FetchStep, GenesisSettings,
    OnDisk, PolicyRules, PolicySummary, Queries, Quota, Readout, Reads, RestoreError, ResultFilter, Usage,
};
use std::sync::Arc;

impl Reads for KeyValueStore {
    fn is_read(&self, operation: &[u8]) -> bool {
        match self.command(operation) {
            Some((_, command)) => command.is_read(),
            None => Operation::decode(operation).is_ok_and(|operation| operation.is_read()),
        }
    }

    fn read(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        self.prefetch_commands(client, operations, max_result_bytes);
        self.read_all(client, operations, max_result_bytes)
    }
}

impl Queries for KeyValueStore {
    fn query(&self, client: ClientId, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        self.answer(client, question, bookmark)
    }

    fn fetch(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        self.fetch_step(client, question, progress)
    }

    fn is_short_fetch(&self, question: &[u8]) -> bool {
        codec::decode::<FetchQuestion>(question).is_ok_and(|question| question.reads_single_keys())
    }

    fn is_open_to_operators(&self, question: &[u8]) -> bool {
        self.is_status_operation(question) || question == Query::Accounts.encode()
    }
}

impl Clock for KeyValueStore {
    fn next_deadline(&self) -> Option<u64> {
        self.state.next_deadline()
    }

    fn advance_clock(&mut self, clock: u64, time: u64) {
        self.state.time = Some(time);
        self.repay_debts(self.proposal().unwrap_or_default().0, time);
        self.state.advance_clock(clock, self.batch_time(time));
        self.state.entries.maintain();
    }

    fn clock_reports(&self) -> ClockReports {
        let rules = self.state.rules();
        if rules.corrects_clock {
            ClockReports::Correctable
        } else if rules.has_commands {
            ClockReports::Plain
        } else {
            ClockReports::Off
        }
    }

    fn observe_clock(&mut self, reading: ClockReading) {
        if let ClockReading::Proposal { agreed, .. } = reading {
            self.agreed_time = agreed;
            self.state.entries.migrate();
        }
        self.state.observe_clock(reading);
    }
}

impl AccessControl for KeyValueStore {
    fn policy(&self) -> Option<PolicySummary> {
        self.state.rules().has_access_control.then(|| self.state.access.summary())
    }

    fn require_accounts(&mut self, genesis: &Genesis) {
        self.close_policy();
        self.admit_founders(genesis);
    }

    fn change_policy(&mut self, context: &Context, edits: &[u8], clients: &mut dyn Clients) -> Result<(), PolicyRefusal> {
        self.edit_policy(context, edits, clients)
    }

    fn policy_rules(&self, version: u32) -> PolicyRules {
        let rules = StoreVersion::nearest(version).rules();
        PolicyRules {
            readmits_clients: rules.has_strict_policy,
            takes_events: rules.has_register,
            has_safeguards: rules.has_safeguards,
        }
    }

    fn handle_access_event(
        &mut self,
        context: &Context,
        event: AccessEvent,
        clients: &mut dyn Clients,
    ) -> Result<(), PolicyRefusal> {
        if !self.state.rules().has_register {
            return Err(PolicyRefusal::Edits);
        }
        self.apply_access_event(context, event, clients)
    }

    fn may_suspend(&self, signer: ClientId, client: ClientId) -> bool {
        self.state.access.may_suspend(signer, client)
    }

    fn is_status_operation(&self, operation: &[u8]) -> bool {
        matches!(codec::decode(operation), Ok(Query::Usage | Query::AgreedTime | Query::UnrestrictedAccounts))
            || operation == Command::Policy.encode()
            || matches!(self.command(operation), Some((None, command)) if command.reads_only_policy())
    }

    fn take_purged_results(&mut self) -> Option<ResultFilter> {
        if self.finished_purges.is_empty() {
            return None;
        }
        let purges = std::mem::take(&mut self.finished_purges);
        Some(Box::new(move |result| purges.iter().any(|purge| purge.concerns_result(result))))
    }

    fn account_metrics(&self) -> Vec<AccountMetrics> {
        let metrics =
            |AccountStatus { name, used_percent, discarded_changes, .. }| AccountMetrics { name, used_percent, discarded_changes };
        self.state.account_statuses(None).into_iter().map(metrics).collect()
    }
}

impl Quota for KeyValueStore {
    fn first_version_with_quota(&self) -> u32 {
        StoreVersion::V2 as u32
    }

    fn set_quota(&mut self, bytes: u64) {
        self.state.quota = bytes;
    }

    fn usage(&self) -> Option<Usage> {
        self.state.rules().has_commands.then(|| self.state.usage())
    }

    fn extra_replay_bytes(&self) -> u64 {
        self.extra_replay_bytes
    }
}

impl OnDisk for KeyValueStore {
    fn attach_storage(&mut self, store: Arc<dyn ChunkStore>) {
        self.state.entries.map.iter_mut().for_each(|map| map.set_store(store.clone()));
        self.storage.chunks = store;
    }

    fn restore_stored(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        self.counts = Counts::default();
        let quota = self.state.quota;
        self.state = snapshot::restore(chunks, self.state.entries.buckets.buckets().count(), &self.storage)?;
        self.state.quota = quota;
        self.state.history.forget_dropped_keys();
        Ok(())
    }

    fn storage_failure(&self) -> Option<StorageError> {
        self.state.entries.map.as_ref()?.failure().or_else(|| self.state.history.failure()).cloned()
    }

    fn prefetch(&self, client: ClientId, operations: &Blobs) {
        self.prefetch_commands(client, operations, MAX_PREFETCH_BYTES);
    }

    fn unmigrated_entries(&self) -> u64 {
        self.state.entries.unmigrated()
    }
}

impl GenesisSettings for KeyValueStore {}
