//! Proposing, approving and running joint writes (R29).
//!
//! A pending joint write has a lease of the proposer's account, which nobody can renew. The end of that lease removes it.

use super::call::Call;
use crate::kv::access::{AccountId, Caller, DEFAULT_ID, Proposal, Writer};
use crate::kv::evaluate::{Evaluation, Outcome};
use crate::kv::refusal::Refusal;
use crate::kv::state::State;
use crate::kv::work::{Task, Work};
use crate::kv::{
    ActionResult, Denial, JointError, JointRecord, JointState, JointWrite, KeySet, LeaseId, Login, StoreError, Transaction,
};
use pbft_crypto::Digest;
use pbft_message::{ClientId, codec};
use std::collections::BTreeSet;

/// The limits on the pending joint writes of one account.
const MAX_PROPOSALS: usize = 64;
const MAX_PROPOSED_BYTES: usize = 1 << 20;

impl State {
    pub(super) fn propose(&mut self, call: &Call<'_>, all: &[Transaction], ttl: u64, sent: u64) -> Result<JointWrite, StoreError> {
        let Writer { account, client, .. } = call.writer;
        let data = self.access.data(account).filter(|_| account != DEFAULT_ID).ok_or(Denial::Account)?;
        let bytes = codec::encoded_size(&all);
        Refusal::JointWrites.check(data.proposals.len().saturating_add(1), MAX_PROPOSALS)?;
        Refusal::JointWritesSize.check(data.proposed_bytes().saturating_add(bytes), MAX_PROPOSED_BYTES)?;
        call.work.pay(Task::ChangeAccount(data.bytes().saturating_add(bytes)))?;
        let mut proposal = Proposal::new(all, call.writer.clone(), [self.clock.chosen_ids, self.revision])?;
        self.check_proposer(&proposal.proposer, all, call.work)?;
        call.work.pay(Task::CheckGuards(self.access.policy().guards.len()))?;
        proposal.guards(self.access.policy()).next().ok_or(JointError::NotGuarded)?;
        if call.is_root && proposal.asks(account, self.access.policy()) {
            proposal.approvals.insert(account, client);
        }
        let report = self.report(call, 0, &proposal)?;
        if proposal.is_approved(self.access.policy()) {
            return self.run_joint(&proposal, report, call.work);
        }
        let lease = self.grant(account, (0, ttl), sent, call.time)?;
        self.access.change(account, |data| _ = data.proposals.insert(lease.id, proposal));
        Ok(JointWrite { id: lease.id, state: JointState::Pending { ttl: lease.ttl }, ..report })
    }

    /// If the transaction is refused, so is the approval that would have run it. That approval can be repeated later.
    ///
    /// `known_withdrawals` shows that the sender has seen all of its account's withdrawals. Otherwise a primary could hold back an
    /// earlier approval, and order it after one of them.
    pub(super) fn approve(
        &mut self,
        call: &Call<'_>,
        id: LeaseId,
        digest: Digest,
        known_withdrawals: u64,
    ) -> Result<JointWrite, StoreError> {
        let (Writer { account, client, .. }, policy) = (&call.writer, self.access.policy());
        let proposal = self.visible_proposal(call, id)?;
        if !proposal.asks(*account, policy) {
            return Err(Denial::Account.into());
        }
        if proposal.digest != digest {
            return Err(JointError::OtherDigest.into());
        }
        // A change of the policy may have made the earlier approvals enough.
        if proposal.writer(policy).approvers.contains(account) && !proposal.is_approved(policy) {
            return Err(JointError::AlreadyApproved.into());
        }
        let withdrawals = self.withdrawals.get(&(id, *account)).copied().unwrap_or(0);
        if known_withdrawals != withdrawals {
            return Err(JointError::Withdrawn(withdrawals).into());
        }
        let owner = proposal.proposer.account;
        call.work.pay(Task::ChangeAccount(self.access.data(owner).map_or(0, |data| data.bytes())))?;
        let mut proposal = proposal.clone();
        proposal.approvals.insert(*account, *client);
        let report = self.report(call, id, &proposal)?;
        if !proposal.is_approved(policy) {
            self.access.change(owner, |data| _ = data.proposals.insert(id, proposal));
            return Ok(report);
        }
        self.check_proposer(&proposal.proposer, &report.transaction, call.work).map_err(|error| match error {
            StoreError::Denied(denial) if denial != Denial::Sealed => JointError::ProposerDenied.into(),
            error => error,
        })?;
        let report = self.run_joint(&proposal, report, call.work)?;
        self.revoke(id, None).map(|()| report)
    }

    /// Whether `id` is another account's pending joint write, from which this account can withdraw its approval.
    pub(super) fn has_approved(&self, account: AccountId, id: LeaseId) -> bool {
        let owner = self.leases.get(id).map(|lease| lease.account).filter(|owner| *owner != account);
        let proposal = owner.and_then(|owner| self.access.proposal(owner, id));
        self.rules().withdraws_approvals && proposal.is_some_and(|proposal| proposal.approvals.contains_key(&account))
    }

    /// Removes the approval of the sender's account. The joint write stays pending, and the account may approve it again.
    pub(super) fn withdraw_approval(&mut self, call: &Call<'_>, id: LeaseId) -> Result<(), StoreError> {
        let owner = self.leases.get(id).ok_or(JointError::NotFound)?.account;
        call.work.pay(Task::ChangeAccount(self.access.data(owner).map_or(0, |data| data.bytes())))?;
        self.access.change(owner, |data| {
            if let Some(proposal) = data.proposals.get_mut(&id) {
                proposal.approvals.remove(&call.writer.account);
            }
        });
        if self.rules().counts_withdrawals {
            self.withdrawals.retain(|(pending, _), _| self.leases.get(*pending).is_some());
            let count = self.withdrawals.entry((id, call.writer.account)).or_default();
            *count = count.saturating_add(1);
        }
        Ok(())
    }

    pub(super) fn joint_write(&self, call: &Call<'_>, id: LeaseId) -> Result<JointWrite, StoreError> {
        self.report(call, id, self.visible_proposal(call, id)?)
    }

    pub(super) fn joint_writes(&self, call: &Call<'_>) -> Result<Vec<LeaseId>, StoreError> {
        let mut ids = Vec::new();
        for (id, proposal) in self.access.proposals() {
            ids.extend(self.is_visible(call, proposal)?.then_some(*id));
        }
        Ok(ids)
    }

    fn visible_proposal(&self, call: &Call<'_>, id: LeaseId) -> Result<&Proposal, StoreError> {
        let proposal = self.leases.get(id).and_then(|lease| self.access.proposal(lease.account, id)).ok_or(JointError::NotFound)?;
        if self.is_visible(call, proposal)? { Ok(proposal) } else { Err(Denial::Account.into()) }
    }

    /// Whether the sender is the proposer, or root in the proposer's account or in one that may approve.
    fn is_visible(&self, call: &Call<'_>, proposal: &Proposal) -> Result<bool, StoreError> {
        let (policy, is_own) = (self.access.policy(), proposal.proposer.account == call.writer.account);
        call.work.pay(Task::CheckGuards(policy.guards.len()))?;
        let is_proposer = is_own && proposal.proposer.user == call.writer.user;
        Ok(is_proposer || (call.is_root && (is_own || proposal.asks(call.writer.account, policy))))
    }

    /// Checks that the proposer's present rights allow the transaction, apart from the guards.
    fn check_proposer(&self, proposer: &Writer, all: &[Transaction], work: &Work) -> Result<(), StoreError> {
        let login = proposer.user.clone().map(|user| Login { user, generation: None });
        let member = self.member(proposer.client)?;
        if member.id != proposer.account {
            return Err(Denial::Account.into());
        }
        let (mut caller, unguarded): (Caller<'_>, KeySet) = (member.log_in(login.as_ref())?, KeySet::default());
        caller.guarded = &unguarded;
        let verdict = caller.check_transactions(all, work);
        work.check()?;
        Ok(verdict?)
    }

    /// Describes a pending joint write. A command does this before it changes anything, because the result may not fit.
    fn report(&self, call: &Call<'_>, id: LeaseId, proposal: &Proposal) -> Result<JointWrite, StoreError> {
        call.work.pay(Task::Rewrite(proposal.transaction.len()))?;
        let policy = self.access.policy();
        call.deliver(JointWrite {
            id,
            digest: proposal.digest,
            author: proposal.writer(policy).author(policy),
            transaction: codec::decode(&proposal.transaction).or(Err(StoreError::Malformed))?,
            guards: proposal.guards(policy).cloned().collect(),
            state: JointState::Pending { ttl: self.time_to_live(id, call.time).map_or(0, |lease| lease.ttl) },
        })
    }

    fn run_joint(&mut self, proposal: &Proposal, report: JointWrite, work: &Work) -> Result<JointWrite, StoreError> {
        let (outcomes, changes) = Evaluation::new(self, work, usize::MAX).transaction(&report.transaction)?;
        let first = outcomes.into_iter().next().map(Outcome::into_result);
        let succeeded = matches!(first, Some(ActionResult::Transaction { succeeded: true, .. }));
        let writer = proposal.writer(self.access.policy());
        if self.rules().has_register {
            let record = JointRecord {
                digest: proposal.digest,
                author: report.author.clone(),
                approving_keys: proposal.keys_of(&writer.approvers),
                succeeded,
                keys: Vec::new(),
            };
            self.register_joint_write(writer.account, record, &changes, work)?;
        } else {
            self.check_space(writer.account, &changes)?;
        }
        self.commit(changes, Some(&writer));
        Ok(JointWrite { state: JointState::Ran { succeeded }, ..report })
    }

    /// Removes the pending joint writes that these clients have proposed, and their approvals of others. A key may have been
    /// revoked because it was stolen, so a readmission restores neither.
    pub(super) fn cancel_joint_writes_of(&mut self, clients: &BTreeSet<ClientId>) {
        let mut proposed = Vec::new();
        let mut approved = Vec::new();
        for (id, proposal) in self.access.proposals() {
            if clients.contains(&proposal.proposer.client) {
                proposed.push(*id);
            } else if proposal.approvals.values().any(|approver| clients.contains(approver)) {
                approved.push((proposal.proposer.account, *id));
            }
        }
        for id in proposed {
            // Every pending joint write has its lease.
            let _ = self.revoke(id, None);
        }
        for (owner, id) in approved {
            self.access.change(owner, |data| {
                if let Some(proposal) = data.proposals.get_mut(&id) {
                    proposal.approvals.retain(|_, approver| !clients.contains(approver));
                }
            });
        }
    }
}
