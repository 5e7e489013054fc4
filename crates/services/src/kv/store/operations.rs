//! Runs the operations that every version of the store accepts.

use super::KeyValueStore;
use crate::kv::access::Writer;
use crate::kv::formats::store_1::draft::Draft;
use crate::kv::refusal::Refusal;
use crate::kv::work::Work;
use crate::kv::{KvError, KvResult, Operation, StoreError};
use pbft_message::ClientId;
use pbft_protocol::service::Context;

/// The result size limit, in bytes, for a client that has used up its waste budget.
const SMALL_RESULT_BYTES: usize = 256;

impl KeyValueStore {
    pub(super) fn run_operation(&mut self, context: &Context, operation: &[u8]) -> KvResult {
        // Without this limit, each of a request's many operations could cost the work of a full result and then be refused.
        // Operations with small results, such as writes, still succeed.
        let result_limit = if self.limits.is_within_waste_budget(self.wasted) {
            context.max_result_bytes
        } else {
            context.max_result_bytes.min(SMALL_RESULT_BYTES)
        };
        let Ok(operation) = Operation::decode(operation) else { return KvResult::Error(KvError::Malformed) };
        // Earlier versions do not meter operations.
        if !self.state.rules().has_debts {
            return self.apply(&operation, result_limit);
        }
        let debtor = self.debtor(context.client);
        let work = self.admit(context, debtor);
        let result = self.try_apply(&operation, Some(context.client), &work, result_limit);
        self.charge(context.client, debtor, &work);
        result.unwrap_or_else(KvResult::Error)
    }

    /// The writer of an operation, if the client may run it (R28).
    pub(super) fn authorise_operation(&self, client: ClientId, operation: &Operation, work: &Work) -> Result<Writer, KvError> {
        let caller = self.state.member(client).and_then(|member| member.log_in(None)).map_err(KvError::denied)?;
        match if self.state.access.is_open() { Ok(()) } else { caller.check_operation(operation, work) } {
            _ if work.is_exceeded() => Err(KvError::out_of(work)),
            verdict => verdict.map(|()| caller.writer()).map_err(KvError::denied),
        }
    }

    pub(super) fn try_apply(
        &mut self,
        operation: &Operation,
        client: Option<ClientId>,
        work: &Work,
        max_result_bytes: usize,
    ) -> Result<KvResult, KvError> {
        self.limits.check(operation)?;
        let writer = client.map(|client| self.authorise_operation(client, operation, work)).transpose()?;
        let mut draft = Draft::new(&self.state.entries, &self.limits, work, self.state.revision, max_result_bytes);
        let result = draft.run(operation);
        let wasted = self.wasted;
        self.wasted = wasted.saturating_add(draft.used());
        let changes = draft.finish();
        let result = result?;
        if writer.is_some() {
            self.state.check_appends(&changes).map_err(KvError::denied)?;
        }
        if let Some(writer) = &writer
            && let Err(StoreError::NoSpace { quota }) = self.state.check_account_space(writer.account, &changes)
        {
            return Err(Refusal::AccountFull.above(quota).into());
        }
        if self.state.check_quota(self.state.growth(&changes)).is_err() {
            return Err(Refusal::StoreFull.above(self.state.quota).into());
        }
        self.check_buckets(&changes)?;
        self.state.commit(changes, writer.as_ref());
        // The operation succeeded, so its work was not wasted.
        self.wasted = wasted;
        Ok(result)
    }
}
