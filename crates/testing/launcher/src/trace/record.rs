//! The JSON lines that a tap and the collector exchange.

use super::sampling::Sampling;
use pbft_crypto::{Digest, PublicKey, Signature};
use pbft_message::{ClientId, Message, ReplicaId, SequenceNumber, Statement, View};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The collector's instructions to one tap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// `None` turns tracing off.
    pub sampling: Option<Sampling>,
    /// The name of the strategy to follow.
    pub lie: Option<String>,
    /// The encoded hand-offs. A strategy needs them to sign in the current epoch.
    pub hand_offs: Vec<u8>,
}

/// The settings that a tap has put into effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    pub is_tracing: bool,
    pub lie: Option<String>,
}

/// A line from a tap.
#[derive(Debug, Serialize, Deserialize)]
pub enum Record {
    /// The first line: the replica's signing key.
    Hello(PublicKey),
    Applied(Applied),
    Sent(Box<Sent>),
    Received {
        time: u64,
        from: ReplicaId,
        summary: Summary,
    },
    /// A liar sent a proposal that is not sampled. Evidence may later cite it.
    Proposed {
        to: ReplicaId,
        signature: String,
    },
}

/// A message that left a replica.
#[derive(Debug, Serialize, Deserialize)]
pub struct Sent {
    pub time: u64,
    /// `None` is a client.
    pub to: Option<ReplicaId>,
    pub summary: Summary,
    pub fields: Value,
    /// The first request in a proposal.
    pub request: Option<BatchedRequest>,
}

/// A client's request, as found in a batch.
#[derive(Debug, Serialize, Deserialize)]
pub struct BatchedRequest {
    pub client: ClientId,
    pub timestamp: u64,
    pub signature: String,
    pub operation: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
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
pub(crate) struct Summary {
    pub(crate) kind: Kind,
    pub(crate) view: Option<View>,
    pub(crate) sequence: Option<SequenceNumber>,
    pub(crate) digest: Option<Digest>,
    pub(crate) signer: Option<ReplicaId>,
    pub(crate) signature: Option<String>,
}

impl Summary {
    pub(crate) const fn new(kind: Kind) -> Self {
        Self { kind, view: None, sequence: None, digest: None, signer: None, signature: None }
    }

    /// Returns `None` for the kinds of message that are not traced.
    pub(crate) fn of_message(message: &Message) -> Option<Self> {
        Some(Self::of_statement(&match message {
            Message::PrePrepare { header, .. } => Statement::PrePrepare(header.clone()),
            Message::Prepare { prepare, .. } => Statement::Prepare(prepare.clone()),
            Message::Commit(commit) => Statement::Commit(commit.clone()),
            Message::Checkpoint(checkpoint) => Statement::Checkpoint(checkpoint.clone()),
            Message::ViewChange(change) => Statement::ViewChange(Box::new(change.clone())),
            Message::NewView(new_view) => Statement::NewView(Box::new(new_view.clone())),
            Message::Suspect { view } => return Some(Self { view: Some(*view), ..Self::new(Kind::Suspect) }),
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
