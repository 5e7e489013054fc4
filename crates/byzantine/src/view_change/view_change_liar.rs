//! The `view-change-liar` strategy: sends valid view changes (R11) that under-report its state.
//!
//! It omits all or half of its prepared certificates, or reports an older stable checkpoint or none. All replicas get the same
//! message, which it also uses in its own new-view.

use crate::support::{Context, FalseViewChanges, Recent};
use pbft_crypto::seeded::Rng;
use pbft_crypto::{Digest, Signature};
use pbft_message::{Checkpoint, Message, ReplicaId, SequenceNumber, StableCertificate, ViewChange};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::collections::BTreeMap;

pub fn outbound(context: &Context) -> Outbound {
    let mut liar = Liar { context: context.clone(), checkpoints: Recent::new(64) };
    let mut changes = FalseViewChanges::new(&context.signer);
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => {
            liar.remember(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => {
            liar.remember(&message);
            vec![Outgoing::Replica(to, changes.replace(*message, |change| liar.understate(change)))]
        }
        other => other.unchanged(),
    })
}

struct Liar {
    context: Context,
    /// The checkpoint votes seen, from which it builds older stable certificates.
    checkpoints: Recent<SequenceNumber, BTreeMap<ReplicaId, (Digest, Signature)>>,
}

impl Liar {
    fn remember(&mut self, message: &Message) {
        if let Message::Checkpoint(checkpoint) = message {
            let Checkpoint { sequence, digest, replica } = **checkpoint;
            self.checkpoints.get_or(sequence, BTreeMap::new).insert(replica, (digest, checkpoint.signature()));
        }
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
}
