//! Evaluates reads without ordering (R21). Their results hold 0 in place of the store's revision.

use super::KeyValueStore;
use super::call::Call;
use super::commands::RESPONSE_BYTES;
use crate::kv::evaluate::{Evaluation, Outcome};
use crate::kv::formats::store_1::draft::Draft;
use crate::kv::work::{Task, Work};
use crate::kv::{
    Command, DeferrableRead, Invocation, KvResult, Operation, Response, ResponseBody, StepResult, StoreError, TimedRead,
};
use pbft_message::{Blobs, ClientId, codec};
use pbft_protocol::service::Readout;

/// The work of all commands in one read. Execution waits meanwhile, so larger reads are fetched or ordered.
const MAX_READ_WORK: u64 = 100_000;

impl KeyValueStore {
    /// A read that the `client` may not do gets no result, so the client orders it and learns the reason.
    pub(super) fn read_all(&self, client: ClientId, operations: &Blobs, max_result_bytes: usize) -> Readout {
        let (work, mut remaining) = (Work::new(MAX_READ_WORK), max_result_bytes);
        let read = |operation: &[u8]| {
            let result = match DeferrableRead::decode(operation) {
                Some(read) => self.read_or_defer(client, read, &work, remaining)?,
                None => self.read_whole(client, operation, &work, remaining)?,
            };
            remaining = remaining.checked_sub(result.len())?;
            Some(result)
        };
        Readout { revision: self.state.revision, results: operations.each().map_while(read).collect() }
    }

    fn read_whole(&self, client: ClientId, operation: &[u8], work: &Work, remaining: usize) -> Option<Vec<u8>> {
        if let Some(TimedRead { time, invocation }) = TimedRead::decode(operation) {
            let (login, command) = self.command(invocation).filter(|(_, command)| command.is_report())?;
            return self.read_report(client, &Invocation { login, command }, time, work, remaining);
        }
        if let Some((login, command)) = self.command(operation) {
            // Only a time to live depends on the time.
            if command.is_report() && !matches!(command, Command::TimeToLive { .. }) {
                return self.read_report(client, &Invocation { login, command }, 0, work, remaining);
            }
            self.state.authorise((client, login.as_ref()), &command, work).ok()?;
            return self.read_command(&command, work, remaining).ok();
        }
        let operation = Operation::decode(operation).ok()?;
        self.authorise_operation(client, &operation, work).ok()?;
        self.read_operation(&operation, work, remaining)
    }

    fn read_report(&self, client: ClientId, invocation: &Invocation, time: u64, work: &Work, remaining: usize) -> Option<Vec<u8>> {
        let command = &invocation.command;
        let login = invocation.login.as_ref();
        command.check(&self.limits).ok()?;
        let caller = self.state.authorise((client, login), command, work).ok()?;
        self.pay_for_unpriced_work(command, work).ok()?;
        let remaining = remaining.checked_sub(RESPONSE_BYTES)?;
        let call = Call { writer: caller.writer(), is_root: caller.is_root(), login, time, work, deletions: work, remaining };
        let result = self.state.answer_report(command, &call).map(|body| Response { revision: 0, body });
        // These errors describe the state. The others may come from this read's limits, which a request does not have.
        let is_final = matches!(result, Ok(_) | Err(StoreError::LeaseNotFound | StoreError::Auth(_)));
        is_final.then(|| codec::encode(&result))
    }

    /// Charges the work that a report's ordered price omits. That price decides replicated results, so it cannot change.
    fn pay_for_unpriced_work(&self, command: &Command, work: &Work) -> Result<(), StoreError> {
        match command {
            Command::Status => {
                work.pay(Task::List(self.state.history.zones().iter().count()))?;
                work.pay(Task::List(self.state.history.purged.len()))?;
                work.pay(Task::List(self.state.access.policy().accounts.len()))
            }
            // The number of a lease's keys is in the index.
            Command::TimeToLive { keys: true, .. } => work.pay(Task::Find(0)),
            _ => Ok(()),
        }
    }

    /// A small result for which the answer has no room is declined, because asking again costs less than a fetch.
    fn read_or_defer(&self, client: ClientId, read: DeferrableRead<'_>, work: &Work, remaining: usize) -> Option<Vec<u8>> {
        let (login, command) = self.command(read.invocation)?;
        self.state.authorise((client, login.as_ref()), &command, work).ok()?;
        work.check().ok()?;
        match self.read_command(&command, work, remaining.min(read.max_bytes as usize)) {
            Err(StoreError::ResultTooLarge) if remaining >= DeferrableRead::SMALL_BYTES as usize => Some(Vec::new()),
            Err(StoreError::Busy) => Some(Vec::new()),
            result => result.ok(),
        }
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

    fn read_command(&self, command: &Command, work: &Work, remaining: usize) -> Result<Vec<u8>, StoreError> {
        if command.check(&self.limits).is_err() || !command.is_read() {
            return Err(StoreError::Unsupported);
        }
        let remaining = remaining.checked_sub(RESPONSE_BYTES).ok_or(StoreError::ResultTooLarge)?;
        let evaluation = Evaluation::new(&self.state, work, remaining);
        let (outcomes, _) = match command {
            Command::Action(action) => evaluation.action(action)?,
            Command::Transaction(all) => evaluation.transaction(all)?,
            _ => return Err(StoreError::Unsupported),
        };
        // A fetch or a request has space for a longer page.
        if outcomes.iter().any(Outcome::is_partial) {
            return Err(StoreError::ResultTooLarge);
        }
        let results = outcomes.into_iter().map(Outcome::into_result).collect();
        let response = Response { revision: 0, body: ResponseBody::Actions(results) }.at_revision(0);
        Ok(codec::encode(&Ok::<_, StoreError>(response)))
    }
}
