//! Evaluates reads without ordering (R21). Their results hold 0 in place of the store's revision.

use super::KeyValueStore;
use super::commands::RESPONSE_BYTES;
use crate::kv::evaluate::{Evaluation, Outcome};
use crate::kv::operation_draft::Draft;
use crate::kv::work::{Task, Work};
use crate::kv::{Command, KvResult, Operation, Response, ResponseBody, StepResult, StoreError};
use pbft_message::{Blobs, ClientId, codec};
use pbft_protocol::service::Readout;

/// The work of all commands in one read. Execution waits meanwhile, so larger reads are ordered and charged to their client.
const MAX_READ_WORK: u64 = 100_000;

impl KeyValueStore {
    /// A read that the `client` may not do gets no result, so the client orders it and learns the reason.
    pub(super) fn read_all(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        let (work, mut remaining) = (Work::new(MAX_READ_WORK), max_result_bytes);
        let read = |operation: &[u8]| {
            let result = match self.command(operation) {
                Some((login, command)) => {
                    self.state.authorise((client, login.as_ref()), &command, &work).ok()?;
                    self.read_command(&command, &work, remaining)?
                }
                None => {
                    let operation = Operation::decode(operation).ok()?;
                    self.authorise_operation(client, &operation, &work).ok()?;
                    self.read_operation(&operation, &work, remaining)?
                }
            };
            remaining = remaining.checked_sub(result.len())?;
            Some(result)
        };
        Readout { revision: self.state.revision, results: operations.each().map_while(read).collect() }
    }

    fn read_operation(&self, operation: &Operation, work: &Work, remaining: usize) -> Option<Vec<u8>> {
        self.limits.check(operation).ok().filter(|()| operation.is_read())?;
        let result = Draft::new(&self.state.entries, &self.limits, work, 0, remaining).run(operation).ok()?;
        let steps = match &result {
            KvResult::Step(step) => std::slice::from_ref(step),
            KvResult::Transaction { results, .. } => results,
            _ => &[],
        };
        // These results do not say which limit ended a page.
        let may_be_short = steps.iter().any(|step| matches!(step, StepResult::Range { more: true, .. }));
        (!may_be_short).then(|| result.encode())
    }

    /// Leases and the status change without a new revision, so they are not read.
    fn read_command(&self, command: &Command, work: &Work, remaining: usize) -> Option<Vec<u8>> {
        command.check(&self.limits).ok().filter(|()| command.is_read())?;
        if *command == Command::SealedRanges {
            let sealed = &self.state.access.policy().sealed;
            work.pay(Task::Return(codec::encoded_size(sealed))).ok()?;
            let response = Response { revision: 0, body: ResponseBody::SealedRanges(sealed.clone()) };
            return Some(codec::encode(&Ok::<_, StoreError>(response)));
        }
        let evaluation = Evaluation::new(&self.state, work, remaining.checked_sub(RESPONSE_BYTES)?);
        let (outcomes, _) = match command {
            Command::Action(action) => evaluation.action(action).ok()?,
            Command::Transaction(all) => evaluation.transaction(all).ok()?,
            _ => return None,
        };
        // Ordering has space for a longer page.
        if outcomes.iter().any(Outcome::is_partial) {
            return None;
        }
        let results = outcomes.into_iter().map(Outcome::into_result).collect();
        let response = Response { revision: 0, body: ResponseBody::Actions(results) }.at_revision(0);
        Some(codec::encode(&Ok::<_, StoreError>(response)))
    }
}
