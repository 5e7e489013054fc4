//! Building blocks for hooks that rewrite outgoing messages.

use super::context::Context;
use pbft_crypto::Signature;
use pbft_message::{Batch, Blob, Message, PrePrepare, Proposal, ReplicaId, Signed, Signer, View, batch_digest, codec};
use pbft_protocol::{Now, Outbound, Outgoing, Traffic};
use serde::{Serialize, de::DeserializeOwned};

/// A hook that replaces each message to a replica with any number of messages to that replica.
pub fn rewriting(mut rewrite: impl FnMut(Now, ReplicaId, Message) -> Vec<Message> + Send + 'static) -> Outbound {
    Box::new(move |now, traffic| match traffic {
        Traffic::Leaving { to, message } => send_to(to, rewrite(now, to, *message)),
        other => other.unchanged(),
    })
}

/// A hook that replaces the body of each own proposal and signs a matching header. All backups get the same result. If `body`
/// returns `None`, the proposal is unchanged.
pub fn rewriting_bodies(signer: &Signer, mut body: impl FnMut(&Blob) -> Option<Blob> + Send + 'static) -> Outbound {
    let signer = signer.clone();
    let mut cache = ProposalCache::default();
    rewriting(move |_, _, message| match message {
        Message::PrePrepare { header, body: honest } if header.replica == signer.replica() => {
            let change = || {
                let body = body(&honest)?;
                let header = signer.sign(PrePrepare { digest: batch_digest(&body), ..*header }).into_inner();
                Some(Message::PrePrepare { header, body })
            };
            vec![cache.get_or(&header, change).unwrap_or(Message::PrePrepare { header, body: honest })]
        }
        other => vec![other],
    })
}

/// A conflicting, valid proposal: the same requests one microsecond later.
pub fn conflicting_proposal(context: &Context, header: &Signed<PrePrepare>, body: Blob) -> Option<Message> {
    let Proposal::Valid(batch) = context.authenticator.verify_body(body) else { return None };
    let other = Batch::of_verified(batch.time().saturating_add(1), batch.verified_requests().collect());
    let header = context.signer.sign(PrePrepare { digest: other.digest(), ..**header }).into_inner();
    Some(Message::PrePrepare { header, body: other.bytes().clone() })
}

/// Attaches an arbitrary signature to a body. Goes through the codec, because `Signed` has no public constructor.
pub fn with_signature<T: Serialize + DeserializeOwned>(body: &T, signature: Signature) -> Option<Signed<T>>
where
    Signed<T>: Serialize + DeserializeOwned,
{
    codec::decode(&codec::encode(&(Blob::from(codec::encode(body)), signature))).ok()
}

/// Addresses the messages to one replica.
pub fn send_to(to: ReplicaId, messages: impl IntoIterator<Item = Message>) -> Vec<Outgoing> {
    messages.into_iter().map(|message| Outgoing::Replica(to, message)).collect()
}

/// Tracks the wrapped replica's view from its outgoing messages.
#[derive(Debug, Default)]
pub struct ViewTracker(View);

impl ViewTracker {
    /// Updates the view from an outgoing message and returns it.
    pub fn observe(&mut self, leaving: &Message) -> View {
        self.0 = self.0.max(view_of(leaving).unwrap_or_default());
        self.0
    }
}

fn view_of(message: &Message) -> Option<View> {
    match message {
        Message::PrePrepare { header, .. } => Some(header.view),
        Message::Prepare { prepare, .. } => Some(prepare.view),
        Message::Commit(commit) => Some(commit.view),
        Message::ViewChange(change) => Some(change.view),
        Message::NewView(new_view) => Some(new_view.view),
        // A SUSPECT may name a view that its sender only wishes to skip.
        Message::Heartbeat { view, .. } => Some(*view),
        Message::Status(status) => Some(status.view),
        _ => None,
    }
}

/// Caches the last rewritten proposal, which is sent once per backup but should be computed only once.
#[derive(Debug, Default)]
pub struct ProposalCache(Option<(Signed<PrePrepare>, Option<Message>)>);

impl ProposalCache {
    /// The cached rewrite for this header, or else the result of `change`.
    pub fn get_or(&mut self, header: &Signed<PrePrepare>, change: impl FnOnce() -> Option<Message>) -> Option<Message> {
        match &self.0 {
            Some((known, changed)) if known == header => changed.clone(),
            _ => {
                let changed = change();
                self.0 = Some((header.clone(), changed.clone()));
                changed
            }
        }
    }
}
