//! The `replayer` strategy: resends old messages, its own and its peers', to random replicas.
//!
//! Some of its own are signed again for another cluster or epoch.

use crate::support::Context;
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{Domain, Epoch, Message, ReplicaId, Signer, codec};
use pbft_protocol::{Outbound, Outgoing, Traffic};

/// The maximum number of stored messages.
const MAX_MESSAGES: usize = 256;
/// Larger messages are not stored.
const MAX_MESSAGE_BYTES: usize = 64 << 10;

pub fn outbound(context: &Context) -> Outbound {
    let others = context.peers();
    let here = *context.authenticator.domain();
    let elsewhere = [
        Domain { cluster: Digest::of("another cluster", &[here.cluster.as_bytes()]), ..here },
        Domain { epoch: Epoch(here.epoch.0.saturating_add(1)), ..here },
    ];
    let foreign = elsewhere.map(|domain| context.signer.in_domain(domain));
    let mut replayer = Replayer { rng: Rng::new(context.seed), others, foreign, kept: Vec::new() };
    Box::new(move |_, traffic| match traffic {
        // Never replay on receipt: two replayers would trigger each other forever.
        Traffic::Received { message, .. } => {
            replayer.keep(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => {
            replayer.keep(&message);
            let again = replayer.replay();
            std::iter::once(Outgoing::Replica(to, *message)).chain(again).collect()
        }
        other => other.unchanged(),
    })
}

struct Replayer {
    rng: Rng,
    others: Vec<ReplicaId>,
    foreign: [Signer; 2],
    kept: Vec<Message>,
}

impl Replayer {
    /// Stores a message. When full it reindexs a random entry, so some messages stay for a long time.
    fn keep(&mut self, message: &Message) {
        if codec::encode(message).len() > MAX_MESSAGE_BYTES {
            return;
        }
        if self.kept.len() < MAX_MESSAGES {
            return self.kept.push(message.clone());
        }
        let index = usize::try_from(self.rng.below(MAX_MESSAGES as u64)).ok();
        if let Some(kept) = index.and_then(|index| self.kept.get_mut(index)) {
            *kept = message.clone();
        }
    }

    /// With probability 1/4, an old message for a random peer.
    fn replay(&mut self) -> Option<Outgoing> {
        if self.rng.below(4) != 0 {
            return None;
        }
        let message = self.rng.choose(&self.kept)?.clone();
        let to = *self.rng.choose(&self.others)?;
        let message = match self.rng.below(4) {
            0 => sign_again(self.rng.choose(&self.foreign)?, &message).unwrap_or(message),
            _ => message,
        };
        Some(Outgoing::Replica(to, message))
    }
}

/// Signs one of this replica's messages again, in the signer's domain. `None` for any other message.
fn sign_again(signer: &Signer, message: &Message) -> Option<Message> {
    let own = signer.replica();
    match message {
        Message::PrePrepare { header, body } if header.replica == own => {
            Some(Message::PrePrepare { header: signer.sign(**header).into_inner(), body: body.clone() })
        }
        Message::Prepare { prepare, pre_prepare } if prepare.replica == own => {
            Some(Message::Prepare { prepare: signer.sign(**prepare).into_inner(), pre_prepare: *pre_prepare })
        }
        Message::Commit(commit) if commit.replica == own => Some(Message::Commit(signer.sign(**commit).into_inner())),
        Message::Checkpoint(checkpoint) if checkpoint.replica == own => {
            Some(Message::Checkpoint(signer.sign(**checkpoint).into_inner()))
        }
        Message::ViewChange(change) if change.replica == own => {
            Some(Message::ViewChange(signer.sign((**change).clone()).into_inner()))
        }
        Message::NewView(new_view) if new_view.replica == own => {
            Some(Message::NewView(signer.sign((**new_view).clone()).into_inner()))
        }
        _ => None,
    }
}
