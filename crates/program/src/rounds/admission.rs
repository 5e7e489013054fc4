//! Takes a client's request into the queue, and runs the operations that are not for the program.

use super::Executor;
use super::caller::Caller;
use super::keys::{CallKey, KeyId};
use super::request::{QueuedRequest, Upcoming};
use super::step::{Kind, QueuedCall, SentCall, Source, Step};
use pbft_crypto::Digest;
use pbft_message::call::{BUSY, NOT_UTF8, REVISION_READ, refusal};
use pbft_message::{ClientId, Request, codec};
use pbft_protocol::service::{Context, Service};
use pbft_services::kv::program::{Changes, GatewayAnswer, StatePage};
use pbft_services::kv::{Denial, Invocation};
use std::collections::BTreeSet;

/// The refusal of every call until the cluster has the first state that its genesis names.
const NOT_LOADED: &str = "the cluster lacks its first state: run pbft service load";

impl Executor {
    /// Queues a request, unless it has no call.
    pub fn queue(&mut self, request: &Request, digest: Digest) -> bool {
        if request.operations.each().all(|operation| SentCall::of(operation).is_none()) {
            return false;
        }
        let caller = self.caller_of(request.client);
        let mut keys = BTreeSet::new();
        let steps = request.operations.each().map(|operation| self.step_of(caller, request.client, operation, &mut keys)).collect();
        let mut queued = QueuedRequest::new(request, digest, steps, self.configuration.amended().service.max_result_bytes);
        while let Some(result) = self.run_unless_call(queued.upcoming()) {
            queued.push(result.into());
        }
        queued.count_early_results();
        if queued.remaining() > 0 && self.state.queue.has_room(caller, &queued) {
            self.state.queue.push(caller, queued);
        } else {
            queued.refuse_rest(BUSY);
            self.finished.push(queued);
        }
        true
    }

    /// `keys` has the idempotency keys of the request's earlier calls.
    fn step_of(&self, caller: Caller, client: ClientId, operation: &[u8], keys: &mut BTreeSet<KeyId>) -> Step {
        // A copy does not keep the whole batch in memory.
        let Some(sent) = SentCall::of(operation) else { return Step::Command(operation.into()) };
        let user = match self.admit(client, &sent) {
            Ok(user) => user,
            Err(result) => return Step::Answered(result.into()),
        };
        let SentCall { kind, is_from_gateway, contents } = sent;
        let key = contents.key.filter(|_| kind == Kind::Execute);
        let key = key.map(|key| CallKey::new(caller, user.as_deref(), key, contents.operation));
        if let Some(key) = key.filter(|key| self.state.queue.has_key(key.id) || key.is_used(&self.store) || !keys.insert(key.id)) {
            return Step::Repeat(key);
        }
        let source = if is_from_gateway && kind == Kind::Execute { Source::Gateway(key) } else { Source::Client };
        Step::Call(QueuedCall { kind, operation: contents.operation.to_owned(), user, source })
    }

    /// The user of a call that may run, or else the call's result.
    pub fn admit(&self, client: ClientId, call: &SentCall<'_>) -> Result<Option<String>, Vec<u8>> {
        if self.state.missing_page.is_some() {
            return Err(if call.is_from_gateway { GatewayAnswer::Denied(Denial::NotLoaded).encode() } else { refusal(NOT_LOADED) });
        }
        self.store.user_of(client, call.contents.login.as_ref(), call.is_from_gateway).map_err(|denial| call.denial(denial))
    }

    /// Runs a request's next operation and returns its result, unless it is a call or there is none.
    pub(super) fn run_unless_call(&mut self, next: Upcoming) -> Option<Vec<u8>> {
        match next.step()? {
            Step::Call(_) => None,
            Step::Repeat(key) => Some(key.answer(&self.store, next.room)),
            Step::Answered(result) => Some(result.to_vec()),
            Step::Command(operation) => Some(self.run_command(&self.batch.context(next.client?, next.room), operation)),
        }
    }

    /// Runs an operation that is no call: a command of the store, the read of its revision, or a page of the first state.
    pub fn run_command(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        if operation == REVISION_READ {
            codec::encode(&(self.store.revision(), self.state.version))
        } else if let Some(page) = StatePage::decode(operation) {
            self.load(&page);
            codec::encode(&self.state.missing_page)
        } else if Invocation::decode(operation).is_some() {
            self.store.execute(context, operation)
        } else {
            refusal(NOT_UTF8)
        }
    }

    /// Adds the page of the first state that the cluster lacks, and ignores any other. The founders have approved its size.
    fn load(&mut self, page: &StatePage) {
        if self.state.missing_page.is_none_or(|missing| missing != page.digest()) {
            return;
        }
        let changes: Changes = codec::decode(&page.entries).unwrap_or_default();
        let planned = self.store.plan_writes(&changes);
        self.state.used_bytes = planned.used_bytes_after(self.state.used_bytes);
        self.state.timers.follow(&mut self.store, &changes);
        self.store.commit_without_history(planned);
        self.state.missing_page = page.next;
        self.store.set_loading(page.next.is_some());
    }
}
