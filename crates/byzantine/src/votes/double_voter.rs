//! The `double-vote` strategy: prepares and commits two digests for one view and sequence number.
//!
//! If it has seen both proposals of an equivocating primary, it votes for those. Otherwise it invents the second digest.

use crate::support::{Context, Recent, send_to};
use pbft_crypto::{Digest, Signature};
use pbft_message::{Commit, Message, PrePrepare, Prepare, ReplicaId, SequenceNumber, View};
use pbft_protocol::{Outbound, Outgoing, Traffic};

pub fn outbound(context: &Context) -> Outbound {
    let mut voter = DoubleVoter { context: context.clone(), slots: Recent::new(1024) };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => voter.on_receive(message),
        Traffic::Leaving { to, message } => send_to(to, voter.twice(to, *message)),
        other => other.unchanged(),
    })
}

/// The state of one view and sequence number.
#[derive(Default)]
struct Slot {
    /// Up to two digests that the primary signed, with its signatures.
    proposed: Vec<(Digest, Signature)>,
    /// Whether this replica has sent a vote.
    voted: bool,
}

struct DoubleVoter {
    context: Context,
    slots: Recent<(View, SequenceNumber), Slot>,
}

impl DoubleVoter {
    /// Broadcasts votes for a second proposal in a slot where this replica has already voted.
    fn on_receive(&mut self, message: &Message) -> Vec<Outgoing> {
        let (header, signature) = match message {
            Message::PrePrepare { header, .. } => (**header, header.signature()),
            Message::Prepare { prepare, pre_prepare } => {
                let Prepare { view, sequence, digest, .. } = **prepare;
                let replica = self.context.authenticator.genesis().primary(view);
                (PrePrepare { view, sequence, digest, replica }, *pre_prepare)
            }
            _ => return Vec::new(),
        };
        if !self.learn(header, signature) {
            return Vec::new();
        }
        let own = self.context.signer.replica();
        let PrePrepare { view, sequence, digest, .. } = header;
        let mut votes = vec![self.commit(Commit { view, sequence, digest, replica: own })];
        if !self.context.is_primary(view) {
            votes.insert(0, self.prepare(Prepare { view, sequence, digest, replica: own }, signature));
        }
        self.context.peers().into_iter().flat_map(|to| send_to(to, votes.clone())).collect()
    }

    /// Records a proposal. Returns whether it is the second one in a slot where this replica has voted.
    fn learn(&mut self, header: PrePrepare, signature: Signature) -> bool {
        let slot = self.slots.get_or((header.view, header.sequence), Slot::default);
        let known = slot.proposed.iter().any(|(digest, _)| *digest == header.digest);
        if known || slot.proposed.len() > 1 || self.context.authenticator.verify_header(header, signature).is_err() {
            return false;
        }
        slot.proposed.push((header.digest, signature));
        slot.proposed.len() == 2 && slot.voted
    }

    /// Adds a conflicting vote. If both are for real proposals, half of the peers get them in reverse order, since only the first
    /// vote counts.
    fn twice(&mut self, to: ReplicaId, message: Message) -> Vec<Message> {
        let (view, sequence, digest) = match &message {
            Message::Prepare { prepare, .. } => (prepare.view, prepare.sequence, prepare.digest),
            Message::Commit(commit) => (commit.view, commit.sequence, commit.digest),
            _ => return vec![message],
        };
        let slot = self.slots.get_or((view, sequence), Slot::default);
        slot.voted = true;
        let other = slot.proposed.iter().find(|(other, _)| *other != digest).copied();
        let second = match &message {
            Message::Prepare { prepare, pre_prepare } => {
                let (digest, signature) = other.unwrap_or_else(|| (invented(&digest), *pre_prepare));
                self.prepare(Prepare { digest, ..**prepare }, signature)
            }
            Message::Commit(commit) => self.commit(Commit { digest: other.map_or_else(|| invented(&digest), |o| o.0), ..**commit }),
            _ => return vec![message],
        };
        if other.is_some() && to.0 % 2 == 1 { vec![second, message] } else { vec![message, second] }
    }

    fn prepare(&self, prepare: Prepare, pre_prepare: Signature) -> Message {
        Message::Prepare { prepare: self.context.signer.sign(prepare).into_inner(), pre_prepare }
    }

    fn commit(&self, commit: Commit) -> Message {
        Message::Commit(self.context.signer.sign(commit).into_inner())
    }
}

fn invented(digest: &Digest) -> Digest {
    Digest::of("another batch", &[digest.as_bytes()])
}
