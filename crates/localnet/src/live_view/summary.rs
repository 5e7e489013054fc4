//! Identifies a message for the page, in evidence and in a devnet's trace.

use pbft_crypto::{Digest, Signature};
use pbft_message::{Message, ReplicaId, SequenceNumber, Statement, View};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Request,
    PrePrepare,
    Prepare,
    Commit,
    Reply,
    Checkpoint,
    Suspect,
    ViewChange,
    NewView,
    Evidence,
}

/// The fields that identify a message to both its sender and its receiver.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Summary {
    pub kind: Kind,
    pub view: Option<View>,
    pub sequence: Option<SequenceNumber>,
    pub digest: Option<Digest>,
    pub signer: Option<ReplicaId>,
    pub signature: Option<String>,
}

impl Summary {
    pub const fn new(kind: Kind) -> Self {
        Self { kind, view: None, sequence: None, digest: None, signer: None, signature: None }
    }

    /// Returns `None` for the kinds of message that are not traced.
    pub fn of_message(message: &Message) -> Option<Self> {
        Some(Self::of_statement(&match message {
            Message::PrePrepare { header, .. } => Statement::PrePrepare(header.clone()),
            Message::Prepare { prepare, .. } => Statement::Prepare(prepare.clone()),
            Message::Commit(commit) => Statement::Commit(commit.clone()),
            Message::Checkpoint(checkpoint) => Statement::Checkpoint(checkpoint.clone()),
            Message::ViewChange(change) => Statement::ViewChange(Box::new(change.clone())),
            Message::NewView(new_view) => Statement::NewView(Box::new(new_view.clone())),
            Message::Suspect { view } => return Some(Self { view: Some(*view), ..Self::new(Kind::Suspect) }),
            // A wish without a suspicion is rotation. The page files a suspicion under the view before the wished one.
            Message::Pace(pace) if pace.suspects => {
                let view = View(pace.wish?.0.saturating_sub(1));
                return Some(Self { view: Some(view), ..Self::new(Kind::Suspect) });
            }
            Message::Evidence(evidence) => {
                let (_, view, sequence) = evidence.accused();
                return Some(Self { view: Some(view), sequence, digest: Some(evidence.id()), ..Self::new(Kind::Evidence) });
            }
            _ => return None,
        }))
    }

    pub(crate) fn of_statement(statement: &Statement) -> Self {
        let (kind, digest, signature) = match statement {
            Statement::PrePrepare(header) => (Kind::PrePrepare, Some(header.digest), header.signature()),
            Statement::Prepare(prepare) => (Kind::Prepare, Some(prepare.digest), prepare.signature()),
            Statement::Commit(commit) => (Kind::Commit, Some(commit.digest), commit.signature()),
            Statement::Checkpoint(checkpoint) => (Kind::Checkpoint, Some(checkpoint.digest), checkpoint.signature()),
            Statement::ViewChange(change) => (Kind::ViewChange, None, change.signature()),
            Statement::NewView(new_view) => (Kind::NewView, None, new_view.signature()),
        };
        let key = statement.key();
        let (view, sequence) = ((kind != Kind::Checkpoint).then_some(key.view), digest.map(|_| key.sequence));
        Self { kind, view, sequence, digest, signer: Some(key.signer), signature: Some(signature_hex(signature)) }
    }
}

pub fn signature_hex(signature: Signature) -> String {
    hex::encode(signature.as_bytes())
}
