//! Runs the commands of version 2.

use super::KeyValueStore;
use crate::kv::evaluate::{Evaluated, Evaluation, Outcome};
use crate::kv::work::{Task, Work};
use crate::kv::{Command, LeaseInfo, Response, ResponseBody, StoreError};
use pbft_message::{Blob, ClientId};
use pbft_protocol::service::Context;

/// An upper bound on the encoded size of a response without its lists.
pub(super) const RESPONSE_BYTES: usize = 80;

impl KeyValueStore {
    /// Runs a command. A response has at most `context.max_result_bytes` bytes.
    pub(super) fn run_command(&mut self, context: &Context, command: &Command) -> Result<Response, StoreError> {
        command.check(&self.limits)?;
        let remaining = context.max_result_bytes.checked_sub(RESPONSE_BYTES).ok_or(StoreError::ResultTooLarge)?;
        let time = self.batch_time(context.time);
        let work = self.admit(context);
        let body = self.dispatch(command, context.client, time, &work, remaining);
        self.charge(context.client, &work);
        match (body, work.whole_limit()) {
            (Err(StoreError::Busy), Some((limit, maximum))) => Err(StoreError::TooLarge { limit: limit.to_owned(), maximum }),
            (body, _) => Ok(Response { revision: self.state.revision, body: body? }),
        }
    }

    fn dispatch(
        &mut self,
        command: &Command,
        client: ClientId,
        time: u64,
        work: &Work,
        remaining: usize,
    ) -> Result<ResponseBody, StoreError> {
        let afford = |task: Task| work.afford(task).then_some(()).ok_or(StoreError::Busy);
        let state = &mut self.state;
        match *command {
            Command::Action(ref action) => {
                let evaluated = Evaluation::new(state, work, remaining).action(action);
                self.finish(evaluated, client)
            }
            Command::Transaction(ref all) => {
                let evaluated = Evaluation::new(state, work, remaining).transaction(all);
                self.finish(evaluated, client)
            }
            Command::Compact { revision } => {
                state.check_compactable(revision)?;
                afford(Task::Compact(state.history.count_below(revision.saturating_add(1))))?;
                state.history.compact(revision);
                Ok(ResponseBody::Done)
            }
            Command::Grant { id, ttl, sent } => state.grant(id, ttl, sent, time).map(ResponseBody::Lease),
            Command::Renew { id, sent } => state.renew(id, sent, time).map(ResponseBody::Lease),
            Command::Revoke { id } => {
                afford(state.entries.lease_size(id).ending())?;
                state.revoke(id).map(|()| ResponseBody::Done)
            }
            Command::TimeToLive { id, keys: false } => state.time_to_live(id, time).map(ResponseBody::Lease),
            Command::TimeToLive { id, keys: true } => {
                let size = state.entries.lease_size(id);
                afford(Task::List(size.keys))?;
                let lease = state.time_to_live(id, time)?;
                let bytes = size.keys.saturating_mul(8).saturating_add(size.key_bytes);
                if bytes > remaining {
                    return Err(StoreError::ResultTooLarge);
                }
                afford(Task::ReturnList(bytes))?;
                let keys = state.entries.lease_keys(id, work);
                if keys.len() < size.keys {
                    return Err(StoreError::Busy);
                }
                Ok(ResponseBody::Lease(LeaseInfo { keys: keys.iter().map(|key| Blob::from(&**key)).collect(), ..lease }))
            }
            Command::Leases if state.leases.len().saturating_mul(8) > remaining => Err(StoreError::ResultTooLarge),
            Command::Leases => {
                afford(Task::List(state.leases.len()))?;
                afford(Task::ReturnList(state.leases.len().saturating_mul(8)))?;
                Ok(ResponseBody::Leases(state.leases.ids()))
            }
            Command::Status => Ok(ResponseBody::Status {
                compacted: state.history.extent().compacted,
                keys: state.entries.len(),
                leases: state.leases.len() as u64,
                usage: state.usage(),
            }),
        }
    }

    fn finish(&mut self, evaluated: Evaluated, writer: ClientId) -> Result<ResponseBody, StoreError> {
        let (outcomes, changes) = evaluated?;
        self.state.check_quota(self.state.growth(&changes))?;
        if let Some((limit, maximum)) = self.exceeded_bucket_limit(&changes) {
            return Err(StoreError::TooLarge { limit: limit.to_owned(), maximum });
        }
        self.state.commit(changes, Some(writer));
        Ok(ResponseBody::Actions(outcomes.into_iter().map(Outcome::into_result).collect()))
    }
}
