//! Splices of messages into evidence that proves nothing (R17), and into false recovery responses (R16).
//!
//! Many of them name the splicer itself, because it can sign whatever pair a rule needs.

use super::archive::Archive;
use super::view_changes::{empty, reporting, valid_prepared, valid_stable};
use pbft_message::{
    Blob, Body, Checkpoint, Commit, Evidence, Message, NULL_DIGEST, NewView, PrePrepare, Prepare, RecoveryResponse, SequenceNumber,
    Signed, View, ViewChange, Votes, batch_digest,
};

pub fn splices(archive: &Archive) -> Vec<Message> {
    let evidence = [own_pairs, mixed_pairs, hidden_certificates, invalid_proposals].map(|build| build(archive)).concat();
    let responses = false_votes(archive).map(|votes| Message::Witness(Box::new(RecoveryResponse { asked: 0, votes })));
    evidence.into_iter().map(Message::Evidence).chain(responses).collect()
}

fn junk() -> Blob {
    Blob::from(b"no batch at all".as_slice())
}

/// Pairs of `first` with itself, with each `unrelated` message, and with a `conflicting` one where either signature is wrong.
fn pairs<T: Body + Clone>(
    archive: &Archive,
    first: T,
    conflicting: T,
    unrelated: Vec<T>,
    evidence: fn(Signed<T>, Signed<T>) -> Evidence,
) -> Vec<Evidence> {
    let (first, forged) = (archive.sign(first), archive.missign(&conflicting));
    let seconds = unrelated.into_iter().map(|body| archive.sign(body)).chain([first.clone()]).chain(forged.clone());
    let forged_first = forged.map(|forged| evidence(forged, first.clone()));
    seconds.map(|second| evidence(first.clone(), second)).chain(forged_first).collect()
}

fn own_pairs(archive: &Archive) -> Vec<Evidence> {
    let (view, sequence, replica) = (archive.next_led(View(0)), SequenceNumber(1), archive.own());
    let (later, digest) = (archive.next_led(view), batch_digest(&junk()));
    macro_rules! votes {
        ($vote:ident, $evidence:ident) => {{
            let other = $vote { view, sequence, digest, replica };
            let unrelated = vec![$vote { view: later, ..other }, $vote { sequence: sequence.next(), ..other }];
            pairs(archive, $vote { digest: NULL_DIGEST, ..other }, other, unrelated, Evidence::$evidence)
        }};
    }
    let change = ViewChange { prepared: valid_prepared(archive).take(1).collect(), ..empty(archive, view) };
    let new_view = |view| NewView { view, view_changes: Vec::new(), pre_prepares: Vec::new(), replica };
    let other_new_view = NewView { view_changes: vec![archive.sign(empty(archive, view))], ..new_view(view) };
    [
        votes!(PrePrepare, PrePrepares),
        votes!(Prepare, Prepares),
        votes!(Commit, Commits),
        pairs(archive, empty(archive, view), change, vec![empty(archive, later)], |a, b| Evidence::ViewChanges(Box::new((a, b)))),
        pairs(archive, new_view(view), other_new_view, vec![new_view(later)], |a, b| Evidence::NewViews(Box::new((a, b)))),
    ]
    .concat()
}

/// Another replica's message, and a conflicting one by this replica.
fn mixed_pairs(archive: &Archive) -> Vec<Evidence> {
    let (digest, replica) = (batch_digest(&junk()), archive.own());
    let votes = archive.foreign.values().flat_map(|message| match message {
        Message::Prepare { prepare, .. } => {
            vec![Evidence::Prepares(prepare.clone(), archive.sign(Prepare { digest, replica, ..**prepare }))]
        }
        Message::Commit(commit) => vec![
            Evidence::Commits(commit.clone(), archive.sign(Commit { digest, replica, ..**commit })),
            Evidence::HiddenPrepared(commit.clone(), Box::new(archive.sign(empty(archive, commit.view.next())))),
        ],
        Message::ViewChange(change) => {
            vec![Evidence::ViewChanges(Box::new((change.clone(), archive.sign(empty(archive, change.view)))))]
        }
        _ => Vec::new(),
    });
    let new_view = archive.new_view.clone().filter(|new_view| new_view.replica != replica).map(|new_view| {
        let own = archive.sign(NewView { replica, ..(*new_view).clone() });
        Evidence::NewViews(Box::new((new_view, own)))
    });
    votes.chain(new_view).collect()
}

/// Commits with view changes that hide nothing, or where either signature is wrong.
fn hidden_certificates(archive: &Archive) -> Vec<Evidence> {
    let commit = |view, sequence| Commit { view, sequence, digest: NULL_DIGEST, replica: archive.own() };
    let (first, hiding) = (commit(View(0), SequenceNumber(1)), empty(archive, View(1)));
    let covered = valid_stable(archive)
        .next()
        .map(|stable| (commit(View(0), stable.sequence), ViewChange { stable: Some(stable), ..hiding.clone() }));
    let reported = valid_prepared(archive)
        .next()
        .map(|prepared| (commit(prepared.view, prepared.sequence), reporting(archive, vec![prepared])));
    let honest = [(commit(hiding.view, first.sequence), hiding.clone())].into_iter().chain(covered).chain(reported);
    let honest = honest.map(|(commit, change)| (archive.sign(commit), archive.sign(change)));
    let forged_commit = archive.missign(&first).map(|commit| (commit, archive.sign(hiding.clone())));
    let forged_change = archive.missign(&hiding).map(|change| (archive.sign(first), change));
    let all = honest.chain(forged_commit).chain(forged_change);
    all.map(|(commit, change)| Evidence::HiddenPrepared(commit, Box::new(change))).collect()
}

/// Accusations of invalid batches and false new-views, and of proposals that only a backup signed.
fn invalid_proposals(archive: &Archive) -> Vec<Evidence> {
    let (view, replica) = (archive.next_led(View(0)), archive.own());
    let header = PrePrepare { view, sequence: SequenceNumber(1), digest: batch_digest(&junk()), replica };
    let null = PrePrepare { digest: NULL_DIGEST, ..header };
    let as_backup = |header| archive.sign(PrePrepare { view: view.next(), ..header });
    let unfounded = NewView { view, view_changes: Vec::new(), pre_prepares: vec![archive.sign(null)], replica };
    let mut evidence = vec![
        Evidence::PrePrepares(as_backup(header), as_backup(null)),
        Evidence::InvalidBatch(as_backup(header), junk()),
        Evidence::InvalidBatch(archive.sign(null), Blob::default()),
        Evidence::FalseNewView(Box::new(archive.sign(unfounded))),
    ];
    evidence.extend(archive.missign(&header).map(|header| Evidence::InvalidBatch(header, junk())));
    if let Some((header, body)) = &archive.proposal {
        evidence.extend([body.clone(), junk()].map(|body| Evidence::InvalidBatch(header.clone(), body)));
    }
    evidence.extend(archive.new_view.clone().map(|new_view| Evidence::FalseNewView(Box::new(new_view))));
    evidence
}

/// Reports of one vote each, which this replica signed in the name of the next primary or of an unknown replica.
fn false_votes(archive: &Archive) -> [Votes; 7] {
    let view = archive.next_led(View(0)).next();
    let (sequence, digest, replica) = (SequenceNumber(1), NULL_DIGEST, archive.genesis().primary(view));
    let (none, commit) = (Votes::default, Commit { view, sequence, digest, replica });
    let new_view = NewView { view, view_changes: Vec::new(), pre_prepares: Vec::new(), replica };
    [
        Votes { pre_prepare: Some(archive.sign(PrePrepare { view, sequence, digest, replica })), ..none() },
        Votes { prepare: Some(archive.sign(Prepare { view, sequence, digest, replica })), ..none() },
        Votes { commit: Some(archive.sign(commit)), ..none() },
        Votes { commit: Some(archive.sign(Commit { replica: archive.stranger(), ..commit })), ..none() },
        Votes { checkpoint: Some(archive.sign(Checkpoint { sequence, digest, replica })), ..none() },
        Votes { view_change: Some(archive.sign(ViewChange { replica, ..empty(archive, view) })), ..none() },
        Votes { new_view: Some(archive.sign(new_view)), ..none() },
    ]
}
