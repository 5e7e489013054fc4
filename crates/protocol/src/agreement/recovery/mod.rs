//! Recovery: restarting from the journal, and not voting while the journal or the state is in doubt (R9, R15, R16).

mod non_voting;
mod replay;
pub(super) mod rollback;
