//! Proposes, approves and applies the changes of a PBFT cluster: its members, its settings, its clients and the store's policy.
//!
//! | To | Start with |
//! |---|---|
//! | build a change, and recognise one that was made already | [`Intent`], [`Target`], [`operator_addition`], [`with_settings`] |
//! | expel, admit or replace a whole organisation | [`Session::plan_organisation`] |
//! | say what a change does, and warn of its risks | [`Description`], [`Review`] |
//! | write, read and sign a proposal without a network | [`Proposal`], [`CurrentPolicy::first`] |
//! | post, list, approve, withdraw and apply it, or manage clients | [`Session`] |
//! | apply a change whose signatures are at hand | [`submit_change`] |
//! | give a replica that has lost its disk a new home | [`restore`] |
//!
//! Outside [`restore`], functions that need no network fail with an [`Error`], and the others with a [`ClusterError`].

mod amend;
mod error;
mod explain;
mod proposal;
pub mod restore;
mod session;
#[cfg(test)]
mod tests;

pub use amend::id_prefix::{ClientArgument, MIN_KEY_DIGITS, find_by_prefix};
pub use amend::operators::{check_changeable, find_operator, operator_addition, operator_of, operator_removal};
pub use amend::organisation::{Leaver, OrganisationRequest};
pub use amend::repeat::{Intent, Removals, Stage};
pub use amend::settings::{quota_amendment, with_settings};
pub use amend::target::{Target, announced_address};
pub use error::{ClusterError, Error, membership_error_name};
pub use explain::amendment_text::amendment_text;
pub use explain::describe::{Description, reset_settings, restored_access};
pub use explain::policy_text::{edit_text, guard_text, sealed_text};
pub use explain::review::Review;
pub use explain::signers::Signers;
pub use proposal::format::{FormatError, Proposal, Subject};
pub use session::clients::{ClientSelector, ListedClient, parse_client_name, role_name};
pub use session::context::{Route, Session};
pub use session::current_policy::{CurrentPolicy, PolicyRequest};
pub use session::outcome::{Outcome, Posted, State, Version};
pub use session::pending::Pending;
pub use session::rotation::Rotation;
pub use session::secret_reuse::{overdue_secrets, past_seals};
pub use session::submit::{MadeBy, submit_change};
