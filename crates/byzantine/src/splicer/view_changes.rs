//! Splices of certificates into invalid view changes (R11), and of view changes into invalid new-views (R12).

use super::archive::Archive;
use super::certificates::{exactly, invalid_prepared, invalid_stable};
use crate::support::new_views;
use pbft_message::{
    Message, NULL_DIGEST, NewView, PrePrepare, PreparedCertificate, SequenceNumber, Signed, StableCertificate, View, ViewChange,
};

pub fn splices(archive: &Archive) -> Vec<Message> {
    let changes = invalid_view_changes(archive).into_iter().map(|change| archive.sign(change));
    let changes = changes.chain(archive.missign(&empty(archive, View(1)))).map(Message::ViewChange);
    let new_views = invalid_new_views(archive).unwrap_or_default().into_iter().chain(misplaced_new_views(archive));
    changes.chain(new_views.map(Message::NewView)).collect()
}

/// A valid view change that reports nothing.
pub fn empty(archive: &Archive, view: View) -> ViewChange {
    ViewChange { view, stable: None, prepared: Vec::new(), replica: archive.own() }
}

pub fn valid_prepared(archive: &Archive) -> impl Iterator<Item = PreparedCertificate> {
    archive.prepared().map(|known| PreparedCertificate { prepares: exactly(archive.backups(), &known.prepares), ..known })
}

pub fn valid_stable(archive: &Archive) -> impl Iterator<Item = StableCertificate> {
    let quorum = archive.genesis().quorum();
    archive.stable().map(move |known| StableCertificate { checkpoints: exactly(quorum, &known.checkpoints), ..known })
}

/// A view change that reports `prepared`, for the next view and with the newest checkpoint below them.
pub fn reporting(archive: &Archive, prepared: Vec<PreparedCertificate>) -> ViewChange {
    let view = prepared.iter().map(|certificate| certificate.view).max().unwrap_or_default().next();
    let lowest = prepared.iter().map(|certificate| certificate.sequence).min().unwrap_or_default();
    ViewChange { stable: valid_stable(archive).find(|stable| stable.sequence < lowest), prepared, ..empty(archive, view) }
}

fn invalid_view_changes(archive: &Archive) -> Vec<ViewChange> {
    let with_stable = |stable| ViewChange { stable: Some(stable), ..empty(archive, View(1)) };
    let mut changes: Vec<ViewChange> = invalid_stable(archive).into_iter().map(with_stable).collect();
    changes.extend(invalid_prepared(archive).into_iter().map(|certificate| reporting(archive, vec![certificate])));
    let prepared: Vec<PreparedCertificate> = valid_prepared(archive).collect();
    if let [newest, older, ..] = prepared.as_slice() {
        changes.push(reporting(archive, vec![newest.clone(), newest.clone()]));
        changes.push(reporting(archive, vec![newest.clone(), older.clone()]));
        changes.push(ViewChange { view: newest.view, ..reporting(archive, vec![newest.clone()]) });
    }
    // The sequence numbers just outside the watermarks.
    for offset in [0, archive.genesis().parameters.log_window.saturating_add(1)] {
        changes.extend(valid_stable(archive).map(Some).chain([None]).find_map(|stable| {
            let low = stable.as_ref().map_or(SequenceNumber::GENESIS, |stable| stable.sequence);
            let outside = prepared.iter().find(|certificate| certificate.sequence == low.plus(offset))?;
            Some(ViewChange { stable, ..reporting(archive, vec![outside.clone()]) })
        }));
    }
    changes
}

/// The latest view that `matches` and that enough replicas asked for, with the view changes of all the others.
fn requested(archive: &Archive, matches: impl Fn(View) -> bool) -> Option<(View, Vec<Signed<ViewChange>>)> {
    let mut views = archive.view_changes.iter().rev();
    let (view, changes) = views.find(|(view, changes)| matches(**view) && changes.len() >= archive.backups())?;
    Some((*view, changes.values().cloned().collect()))
}

/// `own` and the first `count` of the others, sorted by sender.
fn joined(own: Signed<ViewChange>, count: usize, others: &[Signed<ViewChange>]) -> Vec<Signed<ViewChange>> {
    let mut changes: Vec<_> = others.iter().take(count).cloned().chain([own]).collect();
    changes.sort_by_key(|change| change.replica);
    changes
}

/// New-views that use the view changes for any view: one in another primary's view, and one in a later view of this replica.
fn misplaced_new_views(archive: &Archive) -> Vec<Signed<NewView>> {
    let usurped = requested(archive, |view| !archive.context.is_primary(view));
    let premature = requested(archive, |_| true).map(|(asked, others)| (archive.next_led(asked), others));
    let open = |(view, others): (View, Vec<_>)| {
        let changes = joined(archive.sign(empty(archive, view)), archive.backups(), &others);
        new_views::with(&archive.context.signer, view, changes, Vec::new())
    };
    usurped.into_iter().chain(premature).map(open).collect()
}

/// Variations of a valid new-view. `None` until replicas have asked for a view in which this one is the primary.
fn invalid_new_views(archive: &Archive) -> Option<Vec<Signed<NewView>>> {
    let (view, others) = requested(archive, |view| archive.context.is_primary(view))?;
    let (own, backups, quorum) = (archive.sign(empty(archive, view)), archive.backups(), archive.genesis().quorum());
    let valid = new_views::following(&archive.context.signer, view, joined(own.clone(), backups, &others))?;
    let too_few = joined(own.clone(), backups.saturating_sub(1), &others);
    let invalid_own = ViewChange { stable: invalid_stable(archive).pop(), ..empty(archive, view) };

    let mut sets = vec![
        joined(own.clone(), backups, &too_few),
        valid.view_changes.iter().rev().cloned().collect(),
        joined(archive.sign(ViewChange { replica: archive.stranger(), ..empty(archive, view) }), backups, &too_few),
        joined(archive.missign(&*own)?, backups, &others),
        too_few,
    ];
    sets.extend(invalid_own.stable.is_some().then(|| joined(archive.sign(invalid_own), backups, &others)));
    if others.len() >= quorum {
        sets.extend([joined(own, quorum, &others), others.iter().take(quorum).cloned().collect()]);
    }

    let header = archive.sign(PrePrepare { view, sequence: SequenceNumber(1), digest: NULL_DIGEST, replica: archive.own() });
    let proposals = [
        (0..=archive.genesis().parameters.log_window).map(|_| header.clone()).collect(),
        vec![archive.sign(PrePrepare { view: archive.next_led(view), ..*header })],
        vec![archive.missign(&*header)?],
    ];

    let sets = sets.into_iter().map(|view_changes| NewView { view_changes, ..(*valid).clone() });
    let proposals = proposals.into_iter().map(|pre_prepares| NewView { pre_prepares, ..(*valid).clone() });
    Some(sets.chain(proposals).map(|new_view| archive.sign(new_view)).chain(archive.missign(&*valid)).collect())
}
