//! The model of joint writes (R29).

use super::access::{Keys, Sender, interval_bits};
use super::registered::Approvals;
use super::{Model, Proposal};
use pbft_crypto::Digest;
use pbft_message::ClientId;
use pbft_services::kv::{ActionResult, Command, Guard, JointState, LeaseId, Login, ResponseBody};
use std::collections::BTreeMap;

/// The state of a joint write without its time to live, and its approvers.
pub type Progress = (JointState, Vec<String>);

const PENDING: JointState = JointState::Pending { ttl: 0 };

impl Model {
    /// Runs a command on a joint write, or returns `None` if it must be refused. The store has `chosen` a new one's id and digest.
    pub fn apply_joint(&mut self, sender: &Sender, command: &Command, chosen: (LeaseId, Digest)) -> Option<Progress> {
        match command.clone() {
            Command::Propose { transaction, ttl, sent } => {
                let (id, digest) = chosen;
                let mut proposal =
                    Proposal { proposer: sender.clone(), digest, transaction, approvals: BTreeMap::new(), withdrawals: Vec::new() };
                (sender.account > 0 && self.may_propose(&proposal) && !self.guards(&proposal).is_empty()).then_some(())?;
                if self.may_approve(sender, &proposal) {
                    proposal.approvals.insert(sender.account, sender.author.client);
                }
                if !self.is_approved(&proposal) {
                    self.apply(&Command::Grant { id, ttl, sent }).ok()?;
                }
                self.advance(id, proposal)
            }
            Command::Approve { id, digest } => {
                self.apply_joint(sender, &Command::ApproveAgain { id, digest, withdrawals: 0 }, chosen)
            }
            Command::ApproveAgain { id, digest, withdrawals } => {
                (withdrawals == self.withdrawals_of(sender.account, id)).then_some(())?;
                let mut proposal =
                    self.proposals.get(&id).filter(|found| found.digest == digest && self.may_approve(sender, found))?.clone();
                (self.is_approved(&proposal) || !self.approvers(&proposal).contains(&sender.author.account)).then_some(())?;
                proposal.approvals.insert(sender.account, sender.author.client);
                self.advance(id, proposal)
            }
            Command::JointWrite { id } => {
                let proposal = self.proposals.get(&id)?;
                self.may_see(sender, proposal).then(|| (PENDING, self.approvers(proposal)))
            }
            other => unreachable!("{other:?} does not concern a joint write"),
        }
    }

    /// Runs the proposal if it has its approvals, and otherwise keeps it.
    fn advance(&mut self, id: LeaseId, proposal: Proposal) -> Option<Progress> {
        let approvers = self.approvers(&proposal);
        if !self.is_approved(&proposal) {
            self.proposals.insert(id, proposal);
            return Some((PENDING, approvers));
        }
        self.may_propose(&proposal).then_some(())?;
        let is_current = |(account, client): &(&usize, &ClientId)| self.access.member(**client).0 == **account;
        let keys = proposal.approvals.iter().filter(is_current).map(|(_, client)| *client).collect();
        self.sender.insert(proposal.proposer).author.approvers.clone_from(&approvers);
        self.approvals = Some(Approvals { digest: proposal.digest, keys });
        let response = self.apply(&Command::Transaction(proposal.transaction));
        self.approvals = None;
        let ResponseBody::Actions(results) = response.ok()?.body else {
            return None;
        };
        self.proposals.remove(&id);
        self.leases.remove(&id);
        Some((JointState::Ran { succeeded: matches!(results[0], ActionResult::Transaction { succeeded: true, .. }) }, approvers))
    }

    /// Whether revoking this lease only withdraws the account's approval of another account's joint write.
    pub fn withdraws_approval(&self, account: usize, id: LeaseId) -> bool {
        let is_approver = |proposal: &Proposal| proposal.proposer.account != account && proposal.approvals.contains_key(&account);
        self.version() >= 6 && self.proposals.get(&id).is_some_and(is_approver)
    }

    pub(super) fn withdraw_approval(&mut self, account: usize, id: LeaseId) {
        let is_counted = self.version() >= 7;
        let Some(proposal) = self.proposals.get_mut(&id) else { return };
        proposal.approvals.remove(&account);
        if is_counted {
            proposal.withdrawals.push(account);
        }
    }

    /// The number that the account's next approval of a joint write must name.
    pub fn withdrawals_of(&self, account: usize, id: LeaseId) -> u64 {
        let all = self.proposals.get(&id).into_iter().flat_map(|proposal| &proposal.withdrawals);
        all.filter(|withdrawn| **withdrawn == account).count() as u64
    }

    pub fn has_pending_approval_of(&self, client: ClientId) -> bool {
        self.proposals.values().any(|proposal| proposal.approvals.values().any(|approver| *approver == client))
    }

    /// Removes a client's approvals and its pending joint writes. Returns the leases of those.
    pub fn cancel_joint_writes_of(&mut self, client: ClientId) -> Vec<LeaseId> {
        let own = self.proposals.extract_if(.., |_, proposal| proposal.proposer.author.client == client);
        let ids: Vec<LeaseId> = own.map(|(id, _)| id).collect();
        self.leases.retain(|id, _| !ids.contains(id));
        self.proposals.values_mut().for_each(|proposal| proposal.approvals.retain(|_, approver| *approver != client));
        ids
    }

    /// The joint writes that the sender may see, by account and id.
    pub(super) fn visible_proposals(&self) -> Vec<LeaseId> {
        let mut ids: Vec<LeaseId> = self.proposals.keys().copied().collect();
        ids.retain(|id| self.sender.as_ref().is_some_and(|sender| self.may_see(sender, &self.proposals[id])));
        ids.sort_by_key(|id| self.proposals[id].proposer.account);
        ids
    }

    fn may_see(&self, sender: &Sender, proposal: &Proposal) -> bool {
        let is_own =
            proposal.proposer.account == sender.account && (sender.is_root || proposal.proposer.author.user == sender.author.user);
        is_own || self.may_approve(sender, proposal)
    }

    fn may_propose(&self, Proposal { proposer, transaction, .. }: &Proposal) -> bool {
        let login = proposer.author.user.clone().map(|user| Login { user, generation: None });
        let now = self.access.sender(proposer.author.client, login.as_ref());
        now.is_some_and(|now| now.account == proposer.account && now.keys.includes(Keys::of_transactions(transaction)))
    }

    fn guards(&self, proposal: &Proposal) -> Vec<&Guard> {
        let written = Keys::of_transactions(&proposal.transaction).write;
        self.access.guards.iter().filter(|guard| interval_bits(&guard.keys) & written != 0).collect()
    }

    fn may_approve(&self, sender: &Sender, proposal: &Proposal) -> bool {
        sender.is_root && self.guards(proposal).iter().any(|guard| guard.accounts.contains(&sender.author.account))
    }

    fn approvers(&self, proposal: &Proposal) -> Vec<String> {
        let current = proposal.approvals.iter().filter(|(account, client)| self.access.member(**client).0 == **account);
        current.map(|(account, _)| self.access.accounts[*account].name.clone()).collect()
    }

    fn is_approved(&self, proposal: &Proposal) -> bool {
        let count = |guard: &Guard| self.approvers(proposal).iter().filter(|name| guard.accounts.contains(name)).count();
        self.guards(proposal).into_iter().all(|guard| count(guard) as u32 >= guard.threshold)
    }
}
