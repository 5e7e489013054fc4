//! Status: reporting a replica's progress to peers, which send what it lacks (R23), and to operators.

mod bitmap;
mod catch_up;
mod fetch;
pub(super) mod held;
pub(super) mod lag;
pub(super) mod peer;
pub(super) mod progress;
pub(super) mod respond;
pub(super) mod state;
