//! Splices of votes: invalid certificates, votes in the wrong role, and messages with another message's body.

use super::archive::Archive;
use pbft_message::{
    Blob, CommitCertificate, Message, NULL_DIGEST, PrePrepare, Prepare, PreparedCertificate, SequenceNumber, SignatureList,
    StableCertificate, View,
};

pub fn splices(archive: &Archive) -> Vec<Message> {
    // Only the signer may send a vote.
    let forwarded = archive.foreign.values().cloned();
    let stable = invalid_stable(archive).into_iter().map(Message::Stable);
    forwarded.chain(stable).chain(invalid_committed(archive)).chain(invalid_votes(archive)).collect()
}

/// The first `count` signers.
pub fn exactly(count: usize, signers: &SignatureList) -> SignatureList {
    signers.iter().copied().take(count).collect()
}

/// Invalid lists made of valid signatures, for a certificate that needs `count` of them.
fn invalid_lists(archive: &Archive, count: usize, signers: &SignatureList) -> Vec<SignatureList> {
    let valid = exactly(count, signers);
    let [rest @ .., one, other] = valid.as_slice() else { return Vec::new() };
    let ending = |last: &[_]| [rest, last].concat();
    let mut lists = vec![
        Vec::new(),
        ending(&[*one]),
        ending(&[*one, *one]),
        ending(&[*other, *one]),
        ending(&[*one, (archive.stranger(), other.1)]),
        ending(&[*one, (other.0, one.1)]),
    ];
    lists.extend((signers.len() > count).then(|| exactly(count.saturating_add(1), signers)));
    lists
}

pub fn invalid_stable(archive: &Archive) -> Vec<StableCertificate> {
    let Some(known) = archive.stable().max_by_key(|stable| stable.checkpoints.len()) else { return Vec::new() };
    let quorum = archive.genesis().quorum();
    let valid = StableCertificate { checkpoints: exactly(quorum, &known.checkpoints), ..known };
    let later = valid.sequence.plus(archive.genesis().parameters.checkpoint_interval);
    let lists = invalid_lists(archive, quorum, &known.checkpoints).into_iter();
    let relabelled =
        [StableCertificate { sequence: later, ..valid.clone() }, StableCertificate { digest: NULL_DIGEST, ..valid.clone() }];
    lists.map(|checkpoints| StableCertificate { checkpoints, ..valid }).chain(relabelled).collect()
}

pub fn invalid_prepared(archive: &Archive) -> Vec<PreparedCertificate> {
    let Some(known) = archive.prepared().max_by_key(|prepared| prepared.prepares.len()) else { return Vec::new() };
    let valid = PreparedCertificate { prepares: exactly(archive.backups(), &known.prepares), ..known };
    let lists = invalid_lists(archive, archive.backups(), &known.prepares).into_iter();
    let unproposed = valid.prepares.first().map(|(_, prepare)| PreparedCertificate { pre_prepare: *prepare, ..valid.clone() });
    let relabelled = PreparedCertificate { view: archive.next_led(valid.view), ..valid.clone() };
    let others = unproposed.into_iter().chain([relabelled]).chain(prepared_by_primary(archive));
    lists.map(|prepares| PreparedCertificate { prepares, ..valid }).chain(others).collect()
}

/// A certificate in which this replica counts both as the primary and as a backup.
fn prepared_by_primary(archive: &Archive) -> Option<PreparedCertificate> {
    let mut certificate = archive.prepared().find(|prepared| archive.context.is_primary(prepared.view))?;
    let (PreparedCertificate { view, sequence, digest, .. }, replica) = (&certificate, archive.own());
    let own = archive.sign(Prepare { view: *view, sequence: *sequence, digest: *digest, replica });
    certificate.prepares.truncate(archive.backups().saturating_sub(1));
    certificate.prepares.push((replica, own.signature()));
    certificate.prepares.sort_by_key(|(signer, _)| *signer);
    Some(certificate)
}

fn invalid_committed(archive: &Archive) -> Vec<Message> {
    let Some((known, body)) = archive.committed().max_by_key(|(known, _)| known.commits.len()) else { return Vec::new() };
    let quorum = archive.genesis().quorum();
    let valid = CommitCertificate { commits: exactly(quorum, &known.commits), ..known };
    let lists = invalid_lists(archive, quorum, &known.commits).into_iter();
    let relabelled = [
        CommitCertificate { view: valid.view.next(), ..valid.clone() },
        CommitCertificate { sequence: valid.sequence.next(), ..valid.clone() },
    ];
    let certificates = lists.map(|commits| CommitCertificate { commits, ..valid }).chain(relabelled);
    let both_forms = |certificate: CommitCertificate| {
        [Message::Certified(certificate.clone()), Message::Committed { certificate, body: body.clone() }]
    };
    let mut splices: Vec<_> = certificates.flat_map(both_forms).collect();
    let other = if body.is_empty() { archive.proposal.as_ref().map(|(_, body)| body.clone()) } else { Some(Blob::default()) };
    splices.extend(other.map(|body| Message::Committed { certificate: valid, body }));
    splices
}

/// A proposal as a backup, a prepare as the primary, and proposals with another signature or body.
fn invalid_votes(archive: &Archive) -> Vec<Message> {
    let (view, sequence, digest, replica) = (archive.next_led(View(0)), SequenceNumber(1), NULL_DIGEST, archive.own());
    let header = PrePrepare { view, sequence, digest, replica };
    let null = |header| Message::PrePrepare { header, body: Blob::default() };
    let prepare = archive.sign(Prepare { view, sequence, digest, replica });
    let mut splices = vec![
        null(archive.sign(PrePrepare { view: view.next(), ..header })),
        Message::Prepare { prepare, pre_prepare: archive.sign(header).signature() },
    ];
    splices.extend(archive.missign(&header).map(null));
    splices.extend(archive.proposal.clone().map(|(_, body)| Message::PrePrepare { header: archive.sign(header), body }));
    splices
}
