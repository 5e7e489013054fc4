//! Changes and reports the policy, and runs an account's commands on its users (R28).

use super::KeyValueStore;
use super::call::Call;
use crate::kv::access::{Account, AccountId, Interval, Move, Transition, founding_edits};
use crate::kv::founders::Founders;
use crate::kv::state::State;
use crate::kv::work::{MAX_WORK, Task, Work};
use crate::kv::{
    AccountEdit, AccountStatus, AuthCommand, AuthResult, Denial, Entry, Login, Policy, PolicyEdit, PolicyReport, Rights, StoreError,
};
use pbft_message::{ClientId, Genesis, PolicyRefusal, SequenceNumber, codec};
use pbft_protocol::service::{Clients, Context, PreauthorisedClients};

impl KeyValueStore {
    /// The policy, and whether each of its accounts has enabled authentication.
    #[doc(hidden)]
    pub fn policy_and_logins(&self) -> (&Policy, Vec<bool>) {
        (self.state.access.policy(), self.state.account_statuses(None).iter().map(|account| account.needs_login).collect())
    }

    /// Whether an entry ends with its lease. A guard keeps its keys, which then name a lease that no longer exists (R29).
    #[doc(hidden)]
    pub fn will_expire(&self, entry: &Entry) -> bool {
        self.state.leases.get(entry.lease).is_some() && !self.state.access.is_guarded(&entry.key)
    }

    /// Replaces the policy by one that allows nothing.
    #[doc(hidden)]
    pub fn close_policy(&mut self) {
        self.state.access.set_policy(Policy::closed());
    }

    /// Creates the accounts of the founders that a genesis names. If they cannot have any, the policy stays as it is.
    pub(super) fn admit_founders(&mut self, genesis: &Genesis) {
        let Some(founders) = Founders::of(genesis) else { return };
        let Some(operator) = genesis.operators.first() else { return };
        let context = Context { client: operator.signing_key, time: 0, sequence: SequenceNumber::GENESIS, max_result_bytes: 0 };
        // The genesis has authorised the clients already.
        let _ = self.edit_policy(&context, &founders.encode(), &mut PreauthorisedClients);
    }

    /// Anyone who holds a signed change that does not apply can send it again and again, so a refusal leaves a debt.
    pub(super) fn edit_policy(&mut self, context: &Context, edits: &[u8], clients: &mut dyn Clients) -> Result<(), PolicyRefusal> {
        let debtor = self.policy_debtor(context.client);
        if self.is_in_debt(context, debtor) {
            return Err(PolicyRefusal::Busy);
        }
        self.try_edit_policy(edits, clients).inspect_err(|_| {
            let work = Work::new(MAX_WORK);
            work.afford(Task::CheckPolicy);
            self.charge(context.client, debtor, &work);
        })
    }

    fn try_edit_policy(&mut self, edits: &[u8], clients: &mut dyn Clients) -> Result<(), PolicyRefusal> {
        let edits: Vec<PolicyEdit> = match Founders::decode(edits).filter(|_| self.state.rules().has_founders) {
            Some(founders) => {
                founding_edits(&founders, self.state.quota, self.state.is_programs()).or(Err(PolicyRefusal::Edits))?
            }
            None => codec::decode(edits).or(Err(PolicyRefusal::Edits))?,
        };
        if edits.iter().any(|edit| edit.first_store_version() > self.state.version as u32 || !edit.suits(self.state.is_programs()))
        {
            return Err(PolicyRefusal::Edits);
        }
        let before = self.state.access.policy();
        let mut next = before.edited(&edits, self.state.quota, self.limits.result_bytes).or(Err(PolicyRefusal::Edits))?;
        let mut moves = Vec::new();
        let mut narrowed = Vec::new();
        if self.state.rules().has_strict_policy {
            let transition = Transition { before, after: &next, edits: &edits };
            moves = self.state.moves_that_need_users(&transition, clients)?;
            narrowed.extend(transition.narrowed_writers());
            next.guards = transition.guards_without_expelled();
        }
        clients.update(edits.iter().filter_map(PolicyEdit::membership_operation).collect())?;
        self.state.set_policy(next);
        moves.into_iter().for_each(|moved| self.state.access.copy_users(moved));
        narrowed.into_iter().for_each(|account| self.state.leases.require_check(account));
        if self.state.rules().has_register {
            let revoked = edits.iter().filter_map(|edit| match edit {
                PolicyEdit::Account(_, AccountEdit::RevokeKey(client)) => Some(*client),
                _ => None,
            });
            self.state.cancel_joint_writes_of(&revoked.collect());
        }
        Ok(())
    }
}

impl State {
    /// The moves after which a gateway would no longer ask for passwords, one for each new account. Fails if such an account is in
    /// use: it must neither lose its own users, nor have its clients locked out. Nor can it take the users of two accounts.
    fn moves_that_need_users(&self, transition: &Transition<'_>, clients: &dyn Clients) -> Result<Vec<Move>, PolicyRefusal> {
        let needs_login = |id: AccountId| self.access.data(id).is_some_and(|data| data.users.is_enabled);
        let is_unused =
            |id: AccountId| transition.was_vacant(id) && self.access.data(id).is_none_or(|data| data.users.revision == 0);
        let mut moves = transition.moves();
        moves.retain(|moved| needs_login(moved.from) && !needs_login(moved.to) && clients.is_known(moved.client));
        moves.dedup_by_key(|moved| (moved.from, moved.to));
        let have_one_source = moves.is_sorted_by(|one, next| one.to < next.to);
        if have_one_source && moves.iter().all(|moved| is_unused(moved.to)) { Ok(moves) } else { Err(PolicyRefusal::Edits) }
    }

    pub(super) fn account_statuses(&self, asker: Option<ClientId>) -> Vec<AccountStatus> {
        let policy = self.access.policy();
        let has_zones = |keys: &Interval| keys.bounds().all(|bound| self.history.zones().has_cut(bound));
        let status = |(id, account): (AccountId, &Account)| AccountStatus {
            name: account.name.clone(),
            is_own: asker.is_some_and(|asker| self.access.account_of(asker) == id),
            may_read: !account.read.intervals().is_empty(),
            may_write: !account.write.intervals().is_empty(),
            has_users: self.access.data(id).is_some_and(|data| data.users.revision > 0),
            needs_login: self.access.data(id).is_some_and(|data| data.users.is_enabled),
            exposure: policy.exposure_of(account),
            used_percent: if policy.accounts.len() > 1 && !account.write.intervals().is_empty() {
                self.account_usage(id).percent()
            } else {
                0
            },
            discarded_changes: self.history.discards.of(id).changes,
            last_discard: self.history.discards.of(id).last_time,
            lacks_zones: self.rules().has_zones && !account.write.intervals().iter().all(has_zones),
        };
        (0..=AccountId::MAX).zip(&policy.accounts).map(status).collect()
    }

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

    pub(super) fn read_users(&self, call: &Call<'_>, command: &AuthCommand) -> Result<AuthResult, StoreError> {
        let data = self.access.data(call.writer.account).ok_or(Denial::Account)?;
        if !matches!(command, AuthCommand::Credentials(_) | AuthCommand::Status) {
            call.work.pay(Task::Return(data.users.bytes))?;
        }
        call.deliver(data.users.answer(command)?)
    }

    pub(super) fn change_users(&mut self, call: &Call<'_>, command: &AuthCommand) -> Result<AuthResult, StoreError> {
        let (account, work) = (call.writer.account, call.work);
        let data = self.access.data(account).ok_or(Denial::Account)?;
        work.pay(Task::ChangeAccount(data.bytes()))?;
        let users = data.users.changed(command, account)?;
        self.access.change(account, |data| data.users = users);
        Ok(AuthResult::Done)
    }
}
