//! This replica's signing key, and the view in which it votes.

use pbft_message::{Chain, ReplicaId, SequenceNumber, Signer, View};

/// The key, and the counters that keep it from signing twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Voter {
    pub(super) signer: Signer,
    pub(super) view: View,
    pub(super) is_active: bool,
    pub(super) opened: Option<View>,
    /// The last view that was opened before a restart. Proposals of that view may be forgotten (R15).
    pub(super) interrupted: Option<View>,
    pub(super) next_sequence: SequenceNumber,
    /// Whether the journal says that it may hold votes of the fast path (R31).
    pub(super) has_marked_journal: bool,
}

impl Voter {
    /// A voter in the first view of the chain's newest epoch.
    pub fn new(signer: Signer, chain: &Chain) -> Self {
        let next_sequence = chain.start().next();
        Self {
            signer,
            view: chain.first_view(),
            is_active: true,
            opened: None,
            interrupted: None,
            next_sequence,
            has_marked_journal: false,
        }
    }

    /// The voter with the same key in the chain's newest epoch, or `None` if a change has removed the key (R22).
    pub fn in_epoch(&self, chain: &Chain) -> Option<Self> {
        let signer = self.signer.in_epoch(chain.head())?;
        Some(Self::new(signer, chain))
    }

    pub fn id(&self) -> ReplicaId {
        self.signer.replica()
    }

    /// The view that this replica is in, or is trying to enter.
    pub const fn view(&self) -> View {
        self.view
    }

    /// Whether the view has been entered: by a new-view, or because it is the first of the epoch.
    pub const fn is_active(&self) -> bool {
        self.is_active
    }

    /// Whether this replica may have proposed in its view. Its intention to do so is then durable (R15).
    pub fn has_opened_view(&self) -> bool {
        self.opened == Some(self.view)
    }

    /// Whether this replica has opened its view since it last started, and so remembers all its proposals in it.
    pub(super) fn remembers_its_proposals(&self) -> bool {
        self.has_opened_view() && self.interrupted != Some(self.view)
    }

    /// The last view that this replica has opened.
    pub const fn opened(&self) -> Option<View> {
        self.opened
    }

    /// The sequence number of this replica's next proposal, if it is the primary.
    pub const fn next_sequence(&self) -> SequenceNumber {
        self.next_sequence
    }
}
