//! Changes and reports the policy, and runs an account's commands on its users (R28).

use super::KeyValueStore;
use super::call::Call;
use crate::kv::access::AccountId;
use crate::kv::state::State;
use crate::kv::work::{MAX_WORK, Task, Work};
use crate::kv::{AuthCommand, AuthResult, Denial, Login, PolicyEdit, PolicyReport, Rights, StoreError};
use pbft_message::{ClientId, PolicyRefusal, codec};
use pbft_protocol::service::{Context, UpdateClients};

impl KeyValueStore {
    /// Anyone who holds a signed change that does not apply can send it again and again, so a refusal leaves a debt.
    pub(super) fn edit_policy(&mut self, context: &Context, edits: &[u8], update: UpdateClients<'_>) -> Result<(), PolicyRefusal> {
        let debtor = self.policy_debtor(context.client);
        if self.is_in_debt(context, debtor) {
            return Err(PolicyRefusal::Busy);
        }
        self.try_edit_policy(edits, update).inspect_err(|_| {
            let work = Work::new(MAX_WORK);
            work.afford(Task::CheckPolicy);
            self.charge(context.client, debtor, &work);
        })
    }

    fn try_edit_policy(&mut self, edits: &[u8], update: UpdateClients<'_>) -> Result<(), PolicyRefusal> {
        let edits: Vec<PolicyEdit> = codec::decode(edits).or(Err(PolicyRefusal::Edits))?;
        let next =
            self.state.access.policy().edited(&edits, self.state.quota, self.limits.result_bytes).or(Err(PolicyRefusal::Edits))?;
        update(edits.iter().filter_map(PolicyEdit::membership_operation).collect())?;
        self.state.access.set_policy(next);
        Ok(())
    }
}

impl State {
    pub(super) fn policy_report(&self, work: &Work) -> Result<PolicyReport, StoreError> {
        let policy = self.access.policy();
        // Each step is paid before it is done, so that a client in debt causes little work.
        for account in &policy.accounts {
            let lists = [account.read.intervals().len(), account.write.intervals().len(), account.keys.len(), 1];
            work.pay(Task::List(lists.iter().sum()))?;
        }
        work.pay(Task::CheckGuards(policy.guards.len()))?;
        let usage = (0..=AccountId::MAX).take(policy.accounts.len()).map(|id| self.account_usage(id)).collect();
        Ok(PolicyReport { policy: policy.clone(), usage })
    }

    pub(super) fn rights(&self, client: ClientId, login: Option<&Login>, work: &Work) -> Result<Rights, StoreError> {
        let caller = self.access.member(client)?.log_in(login);
        if let Ok(caller) = &caller {
            work.pay(Task::List(caller.account.read.intervals().len()))?;
            work.pay(Task::List(caller.readable_intervals()))?;
        }
        let readable = caller.map(|caller| [caller.account.read.clone(), caller.readable()]);
        Ok(Rights { version: self.access.rights_version(client), readable })
    }

    pub(super) fn run_auth(&mut self, call: &Call<'_>, command: &AuthCommand) -> Result<AuthResult, StoreError> {
        let (account, work) = (call.writer.account, call.work);
        let data = self.access.data(account).ok_or(Denial::Account)?;
        if command.is_read() {
            if !matches!(command, AuthCommand::Credentials(_) | AuthCommand::Status) {
                work.pay(Task::Return(data.users.bytes))?;
            }
            return call.deliver(data.users.answer(command)?);
        }
        work.pay(Task::ChangeAccount(data.bytes()))?;
        let users = data.users.changed(command, account)?;
        self.access.change(account, |data| data.users = users);
        Ok(AuthResult::Done)
    }
}
