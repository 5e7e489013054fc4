//! A uniform representation of the statements that replicas sign.

use pbft_crypto::Digest;
use pbft_message::{EvidenceKind, Message, SequenceNumber, Signed, View};

/// The type of a signed statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VoteKind {
    PrePrepare,
    Prepare,
    Commit,
    Checkpoint,
    ViewChange,
    NewView,
}

impl VoteKind {
    /// The kind of evidence for two different votes of this kind in one view and at one sequence number.
    pub const fn equivocation(self) -> EvidenceKind {
        match self {
            Self::PrePrepare => EvidenceKind::TwoPrePrepares,
            Self::Prepare => EvidenceKind::TwoPrepares,
            _ => EvidenceKind::TwoCommits,
        }
    }
}

/// A statement that a replica may sign with only one digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Vote {
    pub kind: VoteKind,
    /// 0 for checkpoints.
    pub view: View,
    /// 0 for view-change and new-view messages.
    pub sequence: SequenceNumber,
    /// The digest of the batch, the state or the whole message.
    pub digest: Digest,
}

impl Vote {
    pub const fn new(kind: VoteKind, view: View, sequence: SequenceNumber, digest: Digest) -> Self {
        Self { kind, view, sequence, digest }
    }

    /// The vote for a message that is signed as a whole. Its signature identifies it.
    pub fn whole<T>(kind: VoteKind, view: View, message: &Signed<T>) -> Self {
        let digest = Digest::of("whole", &[message.signature().as_bytes()]);
        Self { kind, view, sequence: SequenceNumber::GENESIS, digest }
    }

    /// The votes of replica `id` in a message that it sends.
    pub fn in_message(message: &Message, id: u32) -> Vec<Self> {
        match message {
            Message::PrePrepare { header, .. } if header.replica.0 == id => {
                vec![Self::new(VoteKind::PrePrepare, header.view, header.sequence, header.digest)]
            }
            Message::Prepare { prepare, .. } => vec![Self::new(VoteKind::Prepare, prepare.view, prepare.sequence, prepare.digest)],
            Message::Commit(commit) => vec![Self::new(VoteKind::Commit, commit.view, commit.sequence, commit.digest)],
            Message::Checkpoint(checkpoint) => {
                vec![Self::new(VoteKind::Checkpoint, View(0), checkpoint.sequence, checkpoint.digest)]
            }
            Message::ViewChange(change) => vec![Self::whole(VoteKind::ViewChange, change.view, change)],
            Message::NewView(new_view) if new_view.replica.0 == id => {
                let headers = new_view.pre_prepares.iter();
                let headers = headers.map(|header| Self::new(VoteKind::PrePrepare, header.view, header.sequence, header.digest));
                headers.chain([Self::whole(VoteKind::NewView, new_view.view, new_view)]).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The votes in a message, each with its signer.
    pub fn signed_in(message: &Message) -> Vec<(u32, Self)> {
        let by = |id: u32| Self::in_message(message, id).into_iter().map(move |vote| (id, vote)).collect();
        match message {
            Message::PrePrepare { header, .. } => by(header.replica.0),
            Message::Prepare { prepare, .. } => by(prepare.replica.0),
            Message::Commit(commit) => by(commit.replica.0),
            Message::Checkpoint(checkpoint) => by(checkpoint.replica.0),
            Message::ViewChange(change) => by(change.replica.0),
            Message::NewView(new_view) => by(new_view.replica.0),
            _ => Vec::new(),
        }
    }

    /// Whether this is a pre-prepare, prepare or commit.
    pub const fn is_agreement(&self) -> bool {
        matches!(self.kind, VoteKind::PrePrepare | VoteKind::Prepare | VoteKind::Commit)
    }

    /// Whether this is the new-view message that opens `view`.
    pub fn opens(&self, view: View) -> bool {
        self.kind == VoteKind::NewView && self.view == view
    }
}
