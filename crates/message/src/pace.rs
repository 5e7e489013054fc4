//! The message with which replicas agree on when to leave a view, and on whose turn comes next (R10).

use crate::{ReplicaId, View};
use serde::{Deserialize, Serialize};

/// A voting replica's wishes about the next primary. It is also the primary's heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// The view that the sender wishes for, if that is above its own.
    pub wish: Option<View>,
    /// The replicas, at most f, that the sender would skip.
    pub avoided: Vec<ReplicaId>,
    /// Whether the sender asks to be skipped.
    pub declines: bool,
    /// Whether the sender finds the primary silent, late or faulty. It serves only to tell operators trouble from rotation.
    pub suspects: bool,
}
