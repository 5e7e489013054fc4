//! A proposal as an operator reads it before signing.

use super::describe::Description;
use crate::ceremony::{ClusterFile, Names};
use crate::changes::error::Error;
use crate::changes::proposal::file::operators_of;
use crate::changes::proposal::format::{Proposal, Subject};
use pbft_crypto::Digest;
use pbft_message::{Chain, ClientId};
use serde::Serialize;
use std::path::Path;

/// The effects of a proposal, and the state of its signatures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Review {
    /// The cluster that the proposal changes.
    pub cluster_id: Digest,
    /// The epoch that the proposal ends.
    pub epoch: u64,
    /// The digest that operators sign.
    pub digest: Digest,
    /// The effects and warnings, with the organisations' names.
    #[serde(flatten)]
    pub description: Description,
    /// The number of warnings at the end of the list that are only the drafter's word.
    pub unverified_warnings: usize,
    /// The operators that have signed.
    pub signed_by: Vec<ClientId>,
    /// The cluster's threshold.
    pub signatures_required: u32,
    /// Whether enough operators have signed.
    pub approved: bool,
    /// The time at which the replicas drop a posted proposal's first approval, in microseconds since 1970.
    #[serde(skip)]
    pub expiry: Option<u64>,
    /// Whether the proposal names a successor whose cluster file lies beside it.
    #[serde(skip)]
    pub has_cluster_file: bool,
}

impl Review {
    /// Reviews the proposal from `file` without a network. `chain` is the result of [`Proposal::chain`].
    pub fn of_file(proposal: &Proposal, file: &Path, chain: &Chain, names: &Names) -> Result<Self, Error> {
        let mut review = Self::new(proposal, Description::of(&proposal.subject, chain)?, chain, names)?;
        let description = &mut review.description;
        let of_drafter =
            Vec::from_iter(proposal.warnings.iter().filter(|warning| !description.warnings.contains(warning)).cloned());
        review.unverified_warnings = of_drafter.len();
        description.warnings.extend(of_drafter);
        // A successor's replicas have no confirmed names yet, so the operators compare the words of their cards instead.
        if let Subject::Succession(succession) = &proposal.subject
            && let Ok(cards) = ClusterFile::read(&file.with_file_name(ClusterFile::FILE))
            && *cards.genesis() == succession.successor
        {
            description.effects.push(format!("Its cluster file has the words: {}", cards.words().join(" ")));
            review.has_cluster_file = true;
        }
        Ok(review)
    }

    pub(crate) fn new(proposal: &Proposal, description: Description, chain: &Chain, names: &Names) -> Result<Self, Error> {
        let names = names.following(chain);
        let signed_by = operators_of(&proposal.approvals);
        let description = description.named(&names).with_owners_word(&proposal.subject, &signed_by, chain.head(), &names);
        Ok(Self {
            cluster_id: chain.cluster_id(),
            epoch: chain.epoch().0,
            digest: proposal.subject.digest(),
            description,
            unverified_warnings: 0,
            signed_by,
            signatures_required: chain.head().threshold(),
            approved: proposal.is_approved(chain.head())?,
            expiry: None,
            has_cluster_file: false,
        })
    }
}
