//! The state on which the steps of a view change run (R11, R12, R13).

use pbft_message::{NewView, ReplicaId, SequenceNumber, Signed, Verified, ViewChange};
use std::collections::BTreeMap;

/// The view-changes and new-views that a replica holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ViewChanges {
    pub(in crate::agreement::rules) received: BTreeMap<ReplicaId, Verified<Signed<ViewChange>>>,
    pub(in crate::agreement::rules) own: Option<Verified<Signed<ViewChange>>>,
    pub(in crate::agreement::rules) built: Option<Verified<Signed<NewView>>>,
    pub(in crate::agreement::rules) current: Option<Verified<Signed<NewView>>>,
    pub(in crate::agreement::rules) reproposed_through: SequenceNumber,
}

impl ViewChanges {
    /// Each sender's view-change for the highest view. This replica's is added once it is durable.
    pub const fn received(&self) -> &BTreeMap<ReplicaId, Verified<Signed<ViewChange>>> {
        &self.received
    }

    /// This replica's view-change for the view that it is trying to enter.
    pub const fn own(&self) -> Option<&Verified<Signed<ViewChange>>> {
        self.own.as_ref()
    }

    /// The new-view that this replica built as primary, until it is durable.
    pub const fn built(&self) -> Option<&Verified<Signed<NewView>>> {
        self.built.as_ref()
    }

    /// The new-view of the view that was last entered.
    pub const fn current(&self) -> Option<&Verified<Signed<NewView>>> {
        self.current.as_ref()
    }

    /// The last sequence number that it proposed again.
    pub const fn reproposed_through(&self) -> SequenceNumber {
        self.reproposed_through
    }
}
