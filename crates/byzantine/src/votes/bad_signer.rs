//! The `bad-signer` strategy: corrupts the signature on half of its signed messages and forwarded requests.
//!
//! The choice is made per receiver. A replica that counted such a vote would build a certificate that its peers reject, and a
//! primary that proposed such a request would have its batch rejected. Some forged votes are followed by the valid one, and some name
//! another replica, which must neither be blamed nor lose its own vote (R33).

use crate::support::{Context, rewriting, with_signature};
use pbft_crypto::Signature;
use pbft_crypto::seeded::Rng;
use pbft_message::{Commit, Message, Prepare, ReplicaId, Signed};
use pbft_protocol::Outbound;
use serde::{Serialize, de::DeserializeOwned};

pub fn outbound(context: &Context) -> Outbound {
    let (own, mut rng) = (context.signer.replica(), Rng::new(context.seed));
    let replicas: Vec<ReplicaId> = context.authenticator.genesis().replica_ids().filter(|id| *id != own).collect();
    rewriting(move |_, _, message| {
        if rng.below(2) == 0 {
            return vec![message];
        }
        let position = rng.index(64);
        let Some(corrupted) = corrupt(own, &message, position) else { return vec![message] };
        let renamed = rng.choose(&replicas).and_then(|victim| rename_vote(&message, *victim));
        match (renamed, rng.below(5)) {
            (Some(renamed), 0) => vec![renamed],
            (Some(_), 1) => vec![corrupted, message],
            _ => vec![corrupted],
        }
    })
}

/// Puts another replica's name on a vote. `None` for other messages.
fn rename_vote(message: &Message, replica: ReplicaId) -> Option<Message> {
    match message {
        Message::Prepare { prepare, pre_prepare } => {
            let prepare = with_signature(&Prepare { replica, ..**prepare }, prepare.signature())?;
            Some(Message::Prepare { prepare, pre_prepare: *pre_prepare })
        }
        Message::Commit(commit) => with_signature(&Commit { replica, ..**commit }, commit.signature()).map(Message::Commit),
        _ => None,
    }
}

/// Flips one signature bit. `None` if the message is unsigned or is another replica's pre-prepare or new-view.
fn corrupt(own: ReplicaId, message: &Message, position: usize) -> Option<Message> {
    Some(match message {
        Message::PrePrepare { header, body } if header.replica == own => {
            Message::PrePrepare { header: flip_bit(header, position)?, body: body.clone() }
        }
        Message::Prepare { prepare, pre_prepare } => {
            Message::Prepare { prepare: flip_bit(prepare, position)?, pre_prepare: *pre_prepare }
        }
        Message::Commit(commit) => Message::Commit(flip_bit(commit, position)?),
        Message::Checkpoint(checkpoint) => Message::Checkpoint(flip_bit(checkpoint, position)?),
        Message::ViewChange(change) => Message::ViewChange(flip_bit(change, position)?),
        Message::NewView(new_view) if new_view.replica == own => Message::NewView(flip_bit(new_view, position)?),
        Message::Request(request) => Message::Request(flip_bit(request, position)?),
        _ => return None,
    })
}

fn flip_bit<T: Serialize + DeserializeOwned>(signed: &Signed<T>, position: usize) -> Option<Signed<T>>
where
    Signed<T>: Serialize + DeserializeOwned,
{
    let mut bytes = *signed.signature().as_bytes();
    *bytes.get_mut(position)? ^= 1;
    with_signature(&**signed, Signature::from_bytes(bytes))
}
