//! Runs the commands of version 2.

use super::KeyValueStore;
use super::work_budget::MAX_WORK;
use crate::kv::evaluate::{DELETE_WORK, Evaluated, Evaluation, Work};
use crate::kv::{Command, LeaseId, LeaseInfo, Response, ResponseBody, StoreError};
use pbft_message::Blob;
use pbft_protocol::service::Context;

/// An upper bound on the encoded size of a response without its lists.
pub(super) const RESPONSE_BYTES: usize = 80;

impl KeyValueStore {
    /// Runs a command. A response has at most `context.max_result_bytes` bytes.
    pub(super) fn run_command(&mut self, context: &Context, command: &Command) -> Result<Response, StoreError> {
        command.check(&self.limits)?;
        let remaining = context.max_result_bytes.checked_sub(RESPONSE_BYTES).ok_or(StoreError::ResultTooLarge)?;
        let limit = self.work.limit(context);
        let work = Work::new(limit);
        let body = self.dispatch(command, context.time, &work, remaining);
        self.work.charge(context.client, work.done());
        match body {
            Err(StoreError::Busy) if limit == MAX_WORK => Err(StoreError::TooLarge {
                limit: "the work of one command (1 per key counted, 33 per key read, 129 per key deleted)".to_owned(),
                maximum: MAX_WORK,
            }),
            body => Ok(Response { revision: self.state.revision, body: body? }),
        }
    }

    fn dispatch(&mut self, command: &Command, time: u64, work: &Work, remaining: usize) -> Result<ResponseBody, StoreError> {
        let afford = |units: u64| if work.add(units) { Ok(()) } else { Err(StoreError::Busy) };
        let state = &mut self.state;
        match *command {
            Command::Action(ref action) => {
                let evaluated = Evaluation::new(state, work, remaining).action(action);
                self.finish(evaluated)
            }
            Command::Transaction(ref all) => {
                let evaluated = Evaluation::new(state, work, remaining).transaction(all);
                self.finish(evaluated)
            }
            Command::Compact { revision } => state.compact(revision).map(|()| ResponseBody::Done),
            Command::Grant { id, ttl, sent } => state.grant(id, ttl, sent, time).map(ResponseBody::Lease),
            Command::Renew { id, sent } => state.renew(id, sent, time).map(ResponseBody::Lease),
            Command::Revoke { id } => {
                afford(DELETE_WORK.saturating_mul(state.leases.key_count(id) as u64))?;
                state.revoke(id).map(|()| ResponseBody::Done)
            }
            Command::TimeToLive { id, keys: false } => state.time_to_live(id, time).map(ResponseBody::Lease),
            Command::TimeToLive { id, keys: true } => {
                afford(8_u64.saturating_mul(state.leases.key_count(id) as u64))?;
                let lease = state.time_to_live(id, time)?;
                Ok(ResponseBody::Lease(LeaseInfo { keys: self.keys_of(id, remaining)?, ..lease }))
            }
            Command::Leases if state.leases.len().saturating_mul(8) > remaining => Err(StoreError::ResultTooLarge),
            Command::Leases => {
                afford(8_u64.saturating_mul(state.leases.len() as u64)).map(|()| ResponseBody::Leases(state.leases.ids()))
            }
            Command::Status => Ok(ResponseBody::Status {
                compacted: state.history.extent().compacted,
                keys: state.entries.len() as u64,
                leases: state.leases.len() as u64,
                usage: state.usage(),
            }),
        }
    }

    fn finish(&mut self, evaluated: Evaluated) -> Result<ResponseBody, StoreError> {
        let (results, changes) = evaluated?;
        self.state.check_quota(self.state.growth(&changes))?;
        if let Some((limit, maximum)) = self.exceeded_bucket_limit(&changes) {
            return Err(StoreError::TooLarge { limit: limit.to_owned(), maximum });
        }
        self.state.commit(changes);
        Ok(ResponseBody::Actions(results))
    }

    fn keys_of(&self, id: LeaseId, max_bytes: usize) -> Result<Vec<Blob>, StoreError> {
        if self.state.leases.keys(id).map(|key| key.len().saturating_add(8)).sum::<usize>() > max_bytes {
            return Err(StoreError::ResultTooLarge);
        }
        Ok(self.state.leases.keys(id).map(|key| Blob::from(&**key)).collect())
    }
}
