//! The `view-change-forger` strategy: puts an invalid certificate into each view change.
//!
//! It cycles through eight forgeries, starting at one chosen by the seed: a repeated signer, a certificate from the new view
//! itself, signatures over another digest, too few signers, an unknown signer, a wrong primary signature, a prepare by the primary,
//! and a stable certificate with a single signer.

use crate::support::{Context, rewriting};
use pbft_crypto::Digest;
use pbft_message::{
    Checkpoint, Message, PrePrepare, Prepare, PreparedCertificate, ReplicaId, SignatureList, StableCertificate, View, ViewChange,
};
use pbft_protocol::Outbound;

/// The number of forgery kinds.
const FORGERIES: u64 = 8;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let mut turn = context.seed;
    rewriting(move |_, _, message| match message {
        Message::ViewChange(change) => {
            let forged = forged(&context, &change, turn % FORGERIES);
            turn = turn.wrapping_add(1);
            vec![Message::ViewChange(context.signer.sign(forged).into_inner())]
        }
        other => vec![other],
    })
}

fn forged(context: &Context, change: &ViewChange, turn: u64) -> ViewChange {
    let mut forged = change.clone();
    forged.prepared.retain(|entry| !entry.is_vote());
    let mut certificate = forged.prepared.pop().unwrap_or_else(|| invented(context, change));
    match turn {
        0 => repeat_first(&mut certificate.prepares),
        1 => certificate.view = change.view,
        2 => certificate.digest = Digest::of("another batch", &[certificate.digest.as_bytes()]),
        3 => drop(certificate.prepares.pop()),
        4 => {
            if let Some((replica, _)) = certificate.prepares.last_mut() {
                *replica = ReplicaId(u32::MAX);
            }
        }
        5 => certificate.pre_prepare = certificate.prepares.first().map_or(certificate.pre_prepare, |(_, signature)| *signature),
        6 if context.is_primary(certificate.view) => prepare_own(context, &mut certificate),
        _ => return with_false_checkpoint(context, change),
    }
    forged.prepared.push(certificate);
    forged
}

/// Adds a forged stable certificate. Prepared certificates below it are removed, or the message would be rejected for those.
fn with_false_checkpoint(context: &Context, change: &ViewChange) -> ViewChange {
    let stable = one_signer(context, change);
    let mut forged = change.clone();
    forged.prepared.retain(|certificate| certificate.sequence > stable.sequence);
    forged.stable = Some(stable);
    forged
}

fn repeat_first(signers: &mut SignatureList) {
    if let Some(first) = signers.first().copied() {
        signers.fill(first);
    }
}

/// Replaces one backup's prepare with a prepare by this replica, the primary.
fn prepare_own(context: &Context, certificate: &mut PreparedCertificate) {
    let PreparedCertificate { view, sequence, digest, .. } = *certificate;
    let own = context.signer.replica();
    certificate.prepares.pop();
    certificate.prepares.push((own, context.signer.sign(Prepare { view, sequence, digest, replica: own }).signature()));
    certificate.prepares.sort_by_key(|(replica, _)| *replica);
}

/// A prepared certificate for a batch that was never proposed, signed only by this replica.
pub fn invented(context: &Context, change: &ViewChange) -> PreparedCertificate {
    let genesis = context.authenticator.genesis();
    let view = View(change.view.0.saturating_sub(1));
    let sequence = change.low_watermark().next();
    let digest = Digest::of("a batch that nobody proposed", &[]);
    let primary = genesis.primary(view);
    let signature = context.signer.sign(PrePrepare { view, sequence, digest, replica: primary }).signature();
    let backups = genesis.replica_ids().filter(|replica| *replica != primary).take(genesis.quorum().saturating_sub(1));
    let prepares = backups.map(|replica| (replica, signature)).collect();
    PreparedCertificate { view, sequence, digest, pre_prepare: signature, prepares }
}

/// A stable certificate that repeats this replica's signature a quorum of times.
fn one_signer(context: &Context, change: &ViewChange) -> StableCertificate {
    let genesis = context.authenticator.genesis();
    let sequence = change.low_watermark().plus(genesis.parameters.checkpoint_interval);
    let digest = Digest::of("a state that nobody has", &[]);
    let own = context.signer.replica();
    let signature = context.signer.sign(Checkpoint { sequence, digest, replica: own }).signature();
    StableCertificate { sequence, digest, checkpoints: vec![(own, signature); genesis.quorum()] }
}
