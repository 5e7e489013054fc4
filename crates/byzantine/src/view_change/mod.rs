//! Strategies that attack view changes and new-views.

pub mod deserter;
pub mod new_view_forger;
pub mod new_view_liar;
pub mod new_view_splitter;
pub mod view_change_forger;
pub mod view_change_liar;
pub mod view_change_spammer;
pub mod vote_hider;
pub mod vote_inventor;
