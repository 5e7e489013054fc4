//! Prints a proposal as an operator reads it before signing.

use crate::outcome::print_description;
use humantime_serde::re::humantime::format_rfc3339_seconds;
use pbft_admin::ceremony::Names;
use pbft_admin::changes::Review;
use pbft_os::command::output::print_text;
use pbft_text::escape;
use serde::Serialize;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Serialize)]
pub struct Shown {
    ok: bool,
    #[serde(flatten)]
    review: Review,
    /// The time at which the replicas drop a posted proposal's first approval.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
    #[serde(skip)]
    names: Names,
}

impl Shown {
    pub fn new(review: Review, names: Names) -> Self {
        let expiry = review.expiry.and_then(|expiry| UNIX_EPOCH.checked_add(Duration::from_micros(expiry)));
        Self { ok: true, review, expires: expiry.map(|time| format_rfc3339_seconds(time).to_string()), names }
    }

    pub fn print(&self) {
        let review = &self.review;
        print_text(&format!("Proposal {}\nfor cluster {} in epoch {}:\n", review.digest, review.cluster_id, review.epoch));
        if self.expires.is_none() {
            print_description(&review.description);
        } else {
            // In a list that is piped, each warning must stay with its proposal.
            review.description.effects.iter().for_each(|line| print_text(line));
            review.description.warnings.iter().for_each(|warning| print_text(&format!("Warning: {}", escape(warning))));
        }
        if review.unverified_warnings > 0 {
            print_text(&format!(
                "The last {} of the warnings came with the file, and cannot be checked offline.",
                review.unverified_warnings
            ));
        }
        let state = match review {
            Review { approved: false, .. } => "it needs more",
            Review { expiry: Some(_), .. } => "approve it again to apply it",
            Review { has_cluster_file: true, .. } => "each organisation can run pbft ceremony adopt",
            _ => "it can be submitted",
        };
        print_text(&format!(
            "\nSigned by {} of the {} required operators: {state}.",
            review.signed_by.len(),
            review.signatures_required
        ));
        review.signed_by.iter().for_each(|operator| print_text(&self.names.annotate(&format!("  {operator}"))));
        if let Some(expires) = &self.expires {
            return print_text(&format!(
                "To approve it, run this before {expires}:\n  pbft proposal approve {} --home OPERATOR\n",
                review.digest
            ));
        }
        print_text(&format!(
            "Checked offline: the proposal is stale if the cluster has left epoch {}, or a revision named above. Withdrawn \
             approvals are listed here, but do not count.",
            review.epoch
        ));
    }
}
