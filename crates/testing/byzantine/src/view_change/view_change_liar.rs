//! The `view-change-liar` strategy: sends valid view changes (R11) that under-report its state.
//!
//! It omits all or half of its prepared certificates, or reports an older stable checkpoint or none. All replicas get the same
//! message, which it also uses in its own new-view.

use crate::support::{Context, Recent, new_views};
use pbft_crypto::{Digest, Signature};
use pbft_message::{Checkpoint, Message, NewView, ReplicaId, SequenceNumber, Signed, StableCertificate, View, ViewChange};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use pbft_random::Rng;
use std::collections::BTreeMap;

pub fn outbound(context: &Context) -> Outbound {
    let mut liar = Liar { context: context.clone(), checkpoints: Recent::new(64), sent: Recent::new(64) };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => {
            liar.remember(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => {
            liar.remember(&message);
            vec![Outgoing::Replica(to, liar.lie(*message))]
        }
        other => other.unchanged(),
    })
}

struct Liar {
    context: Context,
    /// The checkpoint votes seen, from which it builds older stable certificates.
    checkpoints: Recent<SequenceNumber, BTreeMap<ReplicaId, (Digest, Signature)>>,
    /// The view change sent for each view.
    sent: Recent<View, Signed<ViewChange>>,
}

impl Liar {
    fn remember(&mut self, message: &Message) {
        if let Message::Checkpoint(checkpoint) = message {
            let Checkpoint { sequence, digest, replica } = **checkpoint;
            self.checkpoints.get_or(sequence, BTreeMap::new).insert(replica, (digest, checkpoint.signature()));
        }
    }

    fn lie(&mut self, message: Message) -> Message {
        match message {
            Message::ViewChange(change) => Message::ViewChange(self.sign_once(&change)),
            Message::NewView(new_view) if new_view.replica == self.context.signer.replica() => {
                Message::NewView(self.rebuild(&new_view).unwrap_or(new_view))
            }
            other => other,
        }
    }

    /// Signs one false view change per view. A second, different one would be evidence.
    fn sign_once(&mut self, change: &ViewChange) -> Signed<ViewChange> {
        let lie = self.understate(change);
        let signer = &self.context.signer;
        self.sent.get_or(change.view, || signer.sign(lie).into_inner()).clone()
    }

    fn understate(&self, change: &ViewChange) -> ViewChange {
        let mut less = change.clone();
        match Rng::for_stream(self.context.seed, change.view.0).below(4) {
            0 => less.prepared.clear(),
            1 => less.prepared.truncate(change.prepared.len() / 2),
            2 => less.stable = self.older_than(change.low_watermark()),
            _ => less.stable = None,
        }
        let high = less.low_watermark().plus(self.context.authenticator.genesis().parameters.log_window);
        less.prepared.retain(|certificate| certificate.sequence <= high);
        less
    }

    /// The newest stable certificate below `sequence` that it can build.
    fn older_than(&self, sequence: SequenceNumber) -> Option<StableCertificate> {
        let older = self.checkpoints.iter().rev().filter(|(at, _)| **at < sequence);
        older.filter_map(|(at, votes)| self.stable(*at, votes)).next()
    }

    fn stable(&self, sequence: SequenceNumber, votes: &BTreeMap<ReplicaId, (Digest, Signature)>) -> Option<StableCertificate> {
        let digest = votes.get(&self.context.signer.replica())?.0;
        let same = votes.iter().filter(|(_, (other, _))| *other == digest).take(self.context.authenticator.genesis().quorum());
        let checkpoints = same.map(|(replica, (_, signature))| (*replica, *signature)).collect();
        let certificate = StableCertificate { sequence, digest, checkpoints };
        Some(self.context.authenticator.verify_stable(certificate).ok()?.into_inner())
    }

    /// Rebuilds the new-view around this replica's false view change.
    fn rebuild(&mut self, new_view: &NewView) -> Option<Signed<NewView>> {
        let own = self.context.signer.replica();
        let mut changes = new_view.view_changes.clone();
        let mine = changes.iter_mut().find(|change| change.replica == own)?;
        *mine = self.sign_once(mine);
        new_views::following(&self.context.signer, new_view.view, changes)
    }
}
