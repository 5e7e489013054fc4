//! Lists and describes the proposals that the cluster carries (R36).

use super::context::Session;
use super::current_policy::CurrentPolicy;
use crate::ceremony::Names;
use crate::changes::amend::repeat::newest_change;
use crate::changes::error::{ClusterError, Error};
use crate::changes::explain::describe::Description;
use crate::changes::explain::liars::Liars;
use crate::changes::explain::organisation::client_warnings;
use crate::changes::explain::review::Review;
use crate::changes::explain::signers::Signers;
use crate::changes::proposal::file::operators_of;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_crypto::Digest;
use pbft_message::{Chain, Change, ClientEdits, ClientId, ClientStatus, PendingChange, PostedChange, Revisions};
use std::collections::BTreeMap;
use std::path::Path;

/// The verified posted proposals, and the state to which they apply.
pub struct Pending {
    pub(super) chain: Chain,
    pub(super) changes: BTreeMap<Digest, PendingChange>,
    /// `None` if no proposal depends on the policy.
    pub(super) policy: Option<CurrentPolicy>,
    /// Empty if no proposal changes the replicas.
    pub(super) liars: Liars,
    /// `None` if no proposal needs the table of clients, or if it could not be listed.
    pub(super) clients: Option<Vec<(ClientId, ClientStatus)>>,
}

impl Pending {
    /// Collects the proposals from a quorum.
    pub async fn fetch(session: &Session) -> Result<Self, ClusterError> {
        let chain = session.current_chain().await?;
        let mut changes = session.postings().await?.pending(chain.head());
        let needs_policy = changes.values().any(|pending| pending.change.policy_revision().is_some());
        let policy =
            if needs_policy && CurrentPolicy::exists(chain.head()) { Some(CurrentPolicy::fetch(session).await?) } else { None };
        let mut revisions = Revisions::default();
        if let Some(current) = &policy {
            revisions.policy = current.policy.revision;
        }
        if changes.values().any(|pending| pending.change.client_edits().is_some()) && session.may_ask_about_clients() {
            revisions.clients = session.client_revision().await?.unwrap_or(u64::MAX);
        }
        changes.retain(|_, pending| !pending.change.is_stale_at(revisions));
        let changes_replicas = changes
            .values()
            .any(|pending| matches!(&pending.change, PostedChange::Configuration(change) if Liars::matter_to(&change.amendment)));
        let liars = if changes_replicas { Liars::fetch(&session.client, session.timeout).await } else { Liars::default() };
        let mut clients = None;
        for pending in changes.values() {
            if let PostedChange::Configuration(change) = &pending.change
                && clients.is_none()
            {
                clients = session.clients_for(change).await;
            }
        }
        Ok(Self { chain, changes, policy, liars, clients })
    }

    pub(super) fn none(chain: Chain) -> Self {
        Self { chain, changes: BTreeMap::new(), policy: None, liars: Liars::default(), clients: None }
    }

    /// The proposals' ids, in ascending order.
    pub fn ids(&self) -> impl Iterator<Item = Digest> {
        self.changes.keys().copied()
    }

    /// Describes a proposal, with the warnings that need the cluster's state.
    pub fn review(&self, id: Digest, names: &Names) -> Result<Review, Error> {
        let pending = self.find(id)?;
        let proposal = self.proposal(pending);
        let signers = Signers { names: names.following(&self.chain), operators: operators_of(&pending.approvals) };
        let description = self.describe(&proposal.subject, &signers);
        Ok(Review { expiry: Some(pending.expiry), ..Review::new(&proposal, description, &self.chain, names)? })
    }

    /// Writes a proposal with its signatures and warnings to a file, for an operator whose key stays offline.
    pub fn export(&self, id: Digest, file: &Path, names: &Names) -> Result<(), Error> {
        let mut proposal = self.proposal(self.find(id)?);
        proposal.warnings = self.describe(&proposal.subject, &Signers { names: names.clone(), operators: Vec::new() }).warnings;
        proposal.create(file)?;
        // An earlier copy keeps its own signatures.
        proposal.add_approvals(Proposal::read(file)?.approvals);
        proposal.update(file)
    }

    pub(super) fn find(&self, id: Digest) -> Result<&PendingChange, Error> {
        self.changes.get(&id).ok_or(Error::UnknownProposal(id))
    }

    /// A posted proposal, or one that has changed the cluster already. It comes without its approvals: if they were posted again,
    /// their operators could no longer withdraw them.
    pub(super) fn unsigned_proposal(&self, id: Digest) -> Result<Proposal, Error> {
        let subject = match newest_change(&self.chain, |made| made.digest() == id) {
            Some(made) => Subject::Change(made.clone()),
            None => self.find(id)?.change.clone().into(),
        };
        Ok(Proposal::new(subject, &self.chain))
    }

    fn proposal(&self, pending: &PendingChange) -> Proposal {
        let mut proposal = Proposal::new(pending.change.clone().into(), &self.chain);
        proposal.add_approvals(pending.approvals.iter().copied());
        proposal
    }

    /// Any operator can post an invalid change, which must not keep the others from being listed.
    pub(super) fn describe(&self, subject: &Subject, signers: &Signers) -> Description {
        let described = match (subject, &self.policy) {
            (Subject::Policy(change), Some(policy)) if ClientEdits::within(change).is_none() => policy.describe(change, signers),
            (Subject::Change(change), Some(policy)) => policy.describe_change(change, signers),
            _ => Description::of(subject, &self.chain),
        };
        let mut description = described.unwrap_or_else(|error| Description {
            effects: vec!["It cannot take effect.".to_owned()],
            warnings: vec![error.to_string()],
        });
        if let Subject::Change(change) = subject {
            self.liars.explain(&mut description, &change.amendment, self.chain.head(), &signers.names);
            description.warnings.extend(client_warnings(&change.amendment, self.clients.as_deref(), &self.chain, &signers.names));
            description.warnings.extend(self.displaced_eviction(change, &signers.names));
        }
        description
    }

    /// The warning for a change that would make the pending eviction of a liar stale.
    fn displaced_eviction(&self, change: &Change, names: &Names) -> Option<String> {
        let evicts = |change: &Change| self.liars.is_eviction(&change.amendment, self.chain.head(), names);
        let is_eviction = |pending: &PendingChange| matches!(&pending.change, PostedChange::Configuration(other) if evicts(other));
        let (id, _) = self.changes.iter().find(|(_, pending)| is_eviction(pending)).filter(|_| !evicts(change))?;
        Some(format!("the pending proposal {id} evicts a proven liar, and becomes stale if this one takes effect first"))
    }
}
