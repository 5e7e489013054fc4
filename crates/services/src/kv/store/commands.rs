//! Runs the commands that the store has from version 2 on.

use super::KeyValueStore;
use super::call::Call;
use crate::kv::access::Writer;
use crate::kv::evaluate::{Evaluated, Evaluation, Outcome};
use crate::kv::refusal::Refusal;
use crate::kv::work::{MAX_DELETION_WORK, Task, Work};
use crate::kv::{Command, JointWrite, Login, Response, ResponseBody, StoreError};
use pbft_protocol::service::Context;

/// An upper bound on the encoded size of a response without its lists.
pub(super) const RESPONSE_BYTES: usize = 80;

impl KeyValueStore {
    /// Runs a command. A response has at most `context.max_result_bytes` bytes.
    pub(super) fn run_command(
        &mut self,
        context: &Context,
        login: Option<&Login>,
        command: &Command,
    ) -> Result<Response, StoreError> {
        command.check(&self.limits)?;
        self.check_program_allows(command)?;
        let remaining = context.max_result_bytes.checked_sub(RESPONSE_BYTES).ok_or(StoreError::ResultTooLarge)?;
        let time = self.batch_time(context.time);
        let debtor = if command.reads_only_policy() { self.policy_debtor(context.client) } else { self.debtor(context.client) };
        let work = self.admit(context, debtor);
        let caller = self.state.authorise((context.client, login), command, &work);
        let large_deletions = Work::new(MAX_DELETION_WORK);
        let call = caller.map(|caller| {
            let is_trusted = self.state.rules().has_large_deletions && caller.account.may_compact && caller.is_root();
            // A client that is in debt waits like any other.
            let deletions = if is_trusted && work.whole_limit().is_some() { &large_deletions } else { &work };
            Call { writer: caller.writer(), is_root: caller.is_root(), login, time, work: &work, deletions, remaining }
        });
        let body = call.and_then(|call| self.dispatch(command, &call));
        self.charge_with_deletions(context.client, debtor, &work, &large_deletions, body.is_ok());
        self.state.excuse_pause(large_deletions.paid(), time);
        match (body, work.whole_limit()) {
            (Err(StoreError::Busy), _) if large_deletions.is_exceeded() => Err(Refusal::Work.above(MAX_DELETION_WORK).into()),
            (Err(StoreError::Busy), Some(exceeded)) => Err(exceeded.into()),
            (body, _) => Ok(Response { revision: self.state.revision, body: body? }),
        }
    }

    fn dispatch(&mut self, command: &Command, call: &Call<'_>) -> Result<ResponseBody, StoreError> {
        let Call { ref writer, time, work, deletions, remaining, .. } = *call;
        let joint = |write: JointWrite| ResponseBody::JointWrite(Box::new(write));
        let state = &mut self.state;
        match *command {
            Command::Action(ref action) => {
                let evaluated = Evaluation::new(state, work, remaining).deleting_with(deletions).action(action);
                self.finish(evaluated, writer)
            }
            Command::Transaction(ref all) => {
                let evaluated = Evaluation::new(state, work, remaining).deleting_with(deletions).transaction(all);
                self.finish(evaluated, writer)
            }
            Command::Compact { revision } => {
                state.check_compactable(revision)?;
                work.pay(Task::Compact(state.history.count_below(revision.saturating_add(1))))?;
                state.history.compact(revision);
                Ok(ResponseBody::Done)
            }
            Command::Grant { id, ttl, sent } => state.grant(writer.account, (id, ttl), sent, time).map(ResponseBody::Lease),
            Command::Renew { id, sent } => state.renew(id, sent, time).map(ResponseBody::Lease),
            Command::Revoke { id } if state.has_approved(writer.account, id) => {
                state.withdraw_approval(call, id).map(|()| ResponseBody::Done)
            }
            Command::Revoke { id } => {
                work.pay(state.entries.lease_size(id).ending(state.rules()))?;
                state.revoke(id, Some(writer)).map(|()| ResponseBody::Done)
            }
            Command::History { ref key, through } => {
                state.key_history(call, key, through).map(|timed| ResponseBody::History(timed.page))
            }
            Command::TimedHistory { ref key, through } => state.key_history(call, key, through).map(ResponseBody::TimedHistory),
            Command::PurgedHistory { ref key, through } => {
                state.purged_history(call, key, through).map(ResponseBody::PurgedHistory)
            }
            Command::Reseal(ref reseal) => state.reseal(call, reseal).map(ResponseBody::Resealed),
            Command::Purge(ref purge) => self.purge(call, purge).map(ResponseBody::Purged),
            Command::Auth(ref command) if !command.is_read() => state.change_users(call, command).map(ResponseBody::Auth),
            Command::Status | Command::Zones | Command::TimeToLive { .. } | Command::Leases | Command::LeasesByExpiry => {
                state.answer_report(command, call)
            }
            Command::Policy | Command::AppendOnly | Command::SealedRanges | Command::Rights | Command::Auth(_) => {
                state.answer_report(command, call)
            }
            Command::Propose { ref transaction, ttl, sent } => state.propose(call, transaction, ttl, sent).map(joint),
            Command::Approve { id, digest } => state.approve(call, id, digest, 0).map(joint),
            Command::ApproveAgain { id, digest, withdrawals } => state.approve(call, id, digest, withdrawals).map(joint),
            Command::JointWrite { id } => state.joint_write(call, id).map(joint),
            Command::JointWrites => call.deliver(state.joint_writes(call)?).map(ResponseBody::JointWrites),
            Command::Register(ref query) => {
                let caller = state.authorise((writer.client, call.login), command, work)?;
                state.register_page(caller, query, work, remaining).map(ResponseBody::Register)
            }
            Command::Compete => {
                state.spare.compete();
                Ok(ResponseBody::Done)
            }
            Command::Import(ref page) => state.import(call, page).map(|()| ResponseBody::Done),
        }
    }

    fn finish(&mut self, evaluated: Evaluated, writer: &Writer) -> Result<ResponseBody, StoreError> {
        let (outcomes, changes) = evaluated?;
        self.state.check_appends(&changes)?;
        self.state.check_space(writer.account, &changes)?;
        self.check_buckets(&changes)?;
        self.state.commit(changes, Some(writer));
        Ok(ResponseBody::Actions(outcomes.into_iter().map(Outcome::into_result).collect()))
    }
}
