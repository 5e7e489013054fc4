//! Decides whether a client may run a command, before any of it is evaluated (R28).

use crate::kv::access::{Caller, Right};
use crate::kv::state::State;
use crate::kv::work::{Task, Work};
use crate::kv::{
    Action, AuthCommand, Command, Denial, LeaseId, Login, Put, RegisterQuery, RegisterScope, SealedFormat, StoreError, Transaction,
};
use pbft_message::ClientId;
use std::collections::BTreeSet;

impl State {
    /// A client with all of its account's rights, and with the formats of sealed values that the store's version accepts.
    pub(super) fn member(&self, client: ClientId) -> Result<Caller<'_>, Denial> {
        let mut member = self.access.member(client)?;
        member.sealed_format = SealedFormat::newest_under(self.rules());
        member.has_reserved_keys = self.is_programs();
        Ok(member)
    }

    /// The caller of a command, if it may run it.
    pub(super) fn authorise<'a>(
        &'a self,
        (client, login): (ClientId, Option<&'a Login>),
        command: &Command,
        work: &Work,
    ) -> Result<Caller<'a>, StoreError> {
        let member = self.member(client)?;
        match command {
            _ if self.access.is_open() => Ok(member),
            Command::Action(_) | Command::Transaction(_) if self.is_programs() && self.is_importing => {
                Err(Denial::NotLoaded.into())
            }
            _ if command.reads_only_policy() => Ok(member),
            Command::Status | Command::Rights | Command::Zones => Ok(member),
            Command::Auth(AuthCommand::Credentials(_)) => member.user.map_or(Ok(member), |_| Err(Denial::User.into())),
            Command::Compete => Ok(member),
            _ => {
                let caller = member.log_in(login)?;
                let verdict = self.check_command(&caller, command, work);
                work.check()?;
                Ok(verdict.map(|()| caller)?)
            }
        }
    }

    fn check_command(&self, caller: &Caller<'_>, command: &Command, work: &Work) -> Result<(), Denial> {
        match command {
            Command::Action(action) => {
                caller.check_action(action, work)?;
                lease_of(action).map_or(Ok(()), |id| self.check_lease_use(caller, id, work))
            }
            Command::Transaction(all) => {
                caller.check_transactions(all, work)?;
                let leases: BTreeSet<LeaseId> = all.iter().flat_map(Transaction::actions).filter_map(lease_of).collect();
                leases.into_iter().try_for_each(|id| self.check_lease_use(caller, id, work))
            }
            Command::Compact { .. } | Command::Import(_) if !caller.account.may_compact => Err(Denial::Account),
            Command::Import(page) => {
                caller.check_root()?;
                page.keys().try_for_each(|key| caller.check_write(key, work))?;
                // A copy of a store may hold values that earlier secrets have sealed.
                for entry in page.entries.iter().filter(|entry| !caller.sealed_format.covers(&entry.value)) {
                    caller.sealed.check_value(&entry.key, &entry.value, caller.sealed_format)?;
                }
                let mut leases = page.entries.iter().map(|entry| entry.lease).filter(|id| *id != 0);
                leases.try_for_each(|id| self.check_lease_use(caller, id, work))
            }
            Command::Compact { .. } | Command::Approve { .. } | Command::ApproveAgain { .. } => caller.check_root(),
            Command::Grant { .. } if caller.account.write.intervals().is_empty() => Err(Denial::Account),
            Command::Renew { id, .. } => self.check_renewal(caller, *id, work),
            Command::Revoke { id } if self.has_approved(caller.id, *id) => caller.check_root(),
            Command::Revoke { id } => {
                self.check_owner(caller, *id)?;
                match self.access.proposal(caller.id, *id) {
                    Some(proposal) if proposal.proposer.user.as_deref() != caller.user => caller.check_root(),
                    // The price of ending the lease covers this scan, and may be the whole limit of a command.
                    _ => work.charge_if_refused(|work| self.check_leased_keys(caller, Right::Write, *id, work)),
                }
            }
            Command::TimeToLive { id, keys } => {
                self.check_owner(caller, *id)?;
                if *keys { self.check_leased_keys(caller, Right::Read, *id, work) } else { Ok(()) }
            }
            Command::Leases | Command::LeasesByExpiry if !caller.is_root() => {
                self.leases.of(caller.id).try_for_each(|id| self.check_leased_keys(caller, Right::Read, id, work))
            }
            Command::History { key, .. } | Command::TimedHistory { key, .. } => caller.check_key(Right::Read, key, work),
            Command::Register(RegisterQuery { scope: RegisterScope::Key(key), .. }) => caller.check_key(Right::Read, key, work),
            // The register checks each of its keys.
            Command::Register(_) => Ok(()),
            Command::Auth(command) => caller.check_auth(command),
            Command::Reseal(reseal) => reseal.check_rights(caller, work),
            Command::Purge(purge) => purge.check_rights(caller, work),
            Command::PurgedHistory { key, .. } => caller.check_key(Right::Read, key, work),
            // `joint` checks these against the proposal.
            Command::Propose { .. } | Command::JointWrite { .. } | Command::JointWrites => Ok(()),
            Command::Grant { .. } | Command::Leases | Command::LeasesByExpiry => Ok(()),
            Command::Status | Command::Policy | Command::Rights | Command::AppendOnly | Command::Zones => Ok(()),
            Command::SealedRanges | Command::Compete => Ok(()),
        }
    }

    fn check_owner(&self, caller: &Caller<'_>, id: LeaseId) -> Result<(), Denial> {
        if self.leases.get(id).is_some_and(|lease| lease.account != caller.id) { Err(Denial::Lease) } else { Ok(()) }
    }

    /// A lease must not keep keys, such as locks, that its account may no longer write.
    fn check_renewal(&self, caller: &Caller<'_>, id: LeaseId, work: &Work) -> Result<(), Denial> {
        self.check_lease_use(caller, id, work)?;
        if self.leases.get(id).is_none_or(|lease| !lease.needs_check) {
            return Ok(());
        }
        if caller.account.write.intervals().is_empty() {
            return Err(Denial::Account);
        }
        if caller.is_root() { self.check_leased_keys(caller, Right::Write, id, work) } else { Ok(()) }
    }

    /// Checks that the caller may renew a lease or attach a key to it. Only the owner has attached keys, so root needs no scan.
    fn check_lease_use(&self, caller: &Caller<'_>, id: LeaseId, work: &Work) -> Result<(), Denial> {
        self.check_owner(caller, id)?;
        if self.access.proposal(caller.id, id).is_some() {
            return Err(Denial::Lease);
        }
        if caller.is_root() { Ok(()) } else { self.check_leased_keys(caller, Right::Write, id, work) }
    }

    fn check_leased_keys(&self, caller: &Caller<'_>, right: Right, id: LeaseId, work: &Work) -> Result<(), Denial> {
        if self.leases.get(id).is_none() {
            return Ok(());
        }
        if self.rules().has_prompt_leases {
            return self.check_leased_ranges(caller, right, id, work);
        }
        if !(work.afford(Task::Find(0)) && work.afford(Task::List(self.entries.lease_size(id).keys))) {
            return Err(Denial::User);
        }
        self.entries.lease_keys(id, work).iter().try_for_each(|key| caller.check_key(right, key, work))
    }

    /// Checks a lease's first key in each of the caller's ranges, and skips the other keys of that range.
    fn check_leased_ranges(&self, caller: &Caller<'_>, right: Right, id: LeaseId, work: &Work) -> Result<(), Denial> {
        let mut unchecked: &[u8] = &[0];
        while work.afford(Task::Find(unchecked.len())) {
            let Some(key) = self.entries.next_lease_key(id, unchecked, work) else { return Ok(()) };
            let Some(end) = caller.end_of_right(right, &key, work)? else { return Ok(()) };
            unchecked = end;
        }
        Err(Denial::User)
    }
}

/// The lease to which an action attaches a key.
fn lease_of(action: &Action) -> Option<LeaseId> {
    if let Action::Put(Put { lease: Some(id @ 1..), .. }) = action { Some(*id) } else { None }
}
