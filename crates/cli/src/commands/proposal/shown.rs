//! A proposal as an operator reads it before signing.

use crate::membership::describe::Description;
use crate::membership::proposal::{Proposal, Subject, operators_of};
use humantime_serde::re::humantime::format_rfc3339_seconds;
use pbft_ceremony::{ClusterFile, Names};
use pbft_command::failure::Failure;
use pbft_command::output::print_text;
use pbft_crypto::Digest;
use pbft_message::{Chain, ClientId};
use pbft_process::escape;
use serde::Serialize;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Serialize)]
pub struct Shown {
    ok: bool,
    cluster_id: Digest,
    /// The epoch that the proposal ends.
    epoch: u64,
    /// The digest that operators sign.
    digest: Digest,
    #[serde(flatten)]
    description: Description,
    /// The number of warnings at the end of the list that are only the drafter's word.
    unverified_warnings: usize,
    signed_by: Vec<ClientId>,
    signatures_required: u32,
    approved: bool,
    /// The time at which the replicas drop a posted proposal's first approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
    #[serde(skip)]
    names: Names,
    /// The step that follows once enough operators have signed.
    #[serde(skip)]
    next_step: &'static str,
}

impl Shown {
    pub fn of_file(proposal: &Proposal, file: &Path, chain: &Chain, names: &Names) -> Result<Self, Failure> {
        let mut shown = Self::new(proposal, Description::of(&proposal.subject, chain)?, chain, names)?;
        let description = &mut shown.description;
        let of_drafter =
            Vec::from_iter(proposal.warnings.iter().filter(|warning| !description.warnings.contains(warning)).cloned());
        shown.unverified_warnings = of_drafter.len();
        description.warnings.extend(of_drafter);
        // A successor's replicas have no confirmed names yet, so the operators compare the words of their cards instead.
        if let Subject::Succession(succession) = &proposal.subject
            && let Ok(cards) = ClusterFile::read(&file.with_file_name(ClusterFile::FILE))
            && *cards.genesis() == succession.successor
        {
            description.effects.push(format!("Its cluster file has the words: {}", cards.words().join(" ")));
            shown.next_step = "each organisation can run pbft ceremony adopt";
        }
        Ok(shown)
    }

    /// Marks the proposal as posted until `expiry`, in microseconds since 1970.
    pub fn posted(self, expiry: u64) -> Self {
        let expires = UNIX_EPOCH.checked_add(Duration::from_micros(expiry)).map(|time| format_rfc3339_seconds(time).to_string());
        Self { expires, next_step: "approve it again to apply it", ..self }
    }

    pub fn new(proposal: &Proposal, description: Description, chain: &Chain, names: &Names) -> Result<Self, Failure> {
        let names = names.following(chain);
        let signed_by = operators_of(&proposal.approvals);
        let description = description.named(&names).with_owners_word(&proposal.subject, &signed_by, chain.head(), &names);
        Ok(Self {
            ok: true,
            cluster_id: chain.cluster_id(),
            epoch: chain.epoch().0,
            digest: proposal.subject.digest(),
            description,
            unverified_warnings: 0,
            signed_by,
            signatures_required: chain.head().threshold(),
            approved: proposal.is_approved(chain.head())?,
            expires: None,
            names,
            next_step: "it can be submitted",
        })
    }

    pub fn print(&self) {
        print_text(&format!("Proposal {}\nfor cluster {} in epoch {}:\n", self.digest, self.cluster_id, self.epoch));
        if self.expires.is_none() {
            self.description.print();
        } else {
            // In a list that is piped, each warning must stay with its proposal.
            self.description.effects.iter().for_each(|line| print_text(line));
            self.description.warnings.iter().for_each(|warning| print_text(&format!("Warning: {}", escape(warning))));
        }
        if self.unverified_warnings > 0 {
            print_text(&format!(
                "The last {} of the warnings came with the file, and cannot be checked offline.",
                self.unverified_warnings
            ));
        }
        let state = if self.approved { self.next_step } else { "it needs more" };
        print_text(&format!(
            "\nSigned by {} of the {} required operators: {state}.",
            self.signed_by.len(),
            self.signatures_required
        ));
        self.signed_by.iter().for_each(|operator| print_text(&self.names.annotate(&format!("  {operator}"))));
        if let Some(expires) = &self.expires {
            return print_text(&format!(
                "To approve it, run this before {expires}:\n  pbft proposal approve {} --home OPERATOR\n",
                self.digest
            ));
        }
        print_text(&format!(
            "Checked offline: the proposal is stale if the cluster has left epoch {}, or a revision named above. Withdrawn \
             approvals are listed here, but do not count.",
            self.epoch
        ));
    }
}
