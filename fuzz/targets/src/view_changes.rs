//! Fuzzes VIEW-CHANGE and NEW-VIEW validation against the reference model (R11, R12, R13).

use crate::cluster::cluster;
use crate::input::Input;
use crate::model;
use pbft_crypto::Digest;
use pbft_message::{
    Evidence, NULL_DIGEST, NewView, PreparedCertificate, ReplicaId, SequenceNumber, Signed, View, ViewChange, codec,
};

pub fn run(data: &[u8]) {
    let mut input = Input(data);
    match input.byte() % 4 {
        0 => codec::decode(input.0).map(|change| check_view_change(&change)).unwrap_or_default(),
        1 => codec::decode(input.0).map(|new_view| check_new_view(&new_view)).unwrap_or_default(),
        _ => check_new_view(&new_view(&mut input)),
    }
}

fn check_view_change(change: &Signed<ViewChange>) {
    let verdict = cluster().authenticator.verify_view_change(change.clone());
    assert_eq!(verdict.is_ok(), model::view_change(change), "{verdict:?}");
}

fn check_new_view(new_view: &Signed<NewView>) {
    new_view.view_changes.iter().for_each(check_view_change);
    let verdict = cluster().authenticator.verify_new_view(new_view.clone());
    assert_eq!(verdict.is_ok(), model::new_view(new_view), "{verdict:?}");
    // The pre-prepares are only ever recomputed from valid view changes.
    if verdict.is_err() {
        return;
    }
    assert_eq!(new_view.follows().ok(), model::follows(new_view));
    let accused = cluster().authenticator.verify_evidence(Evidence::FalseNewView(Box::new(new_view.clone())));
    assert_eq!(accused.is_ok(), model::follows(new_view) == Some(false), "only a wrong NEW-VIEW is evidence");
}

/// A NEW-VIEW built from fuzzed view changes, either correct or with one flaw.
fn new_view(input: &mut Input<'_>) -> Signed<NewView> {
    let view = View(1 + u64::from(input.byte() % 8));
    let primary = cluster().primary(view);
    let mut changes = Vec::new();
    let count = if input.byte() < 200 { 3 } else { input.below(5) };
    let start = input.byte();
    for index in 0..count {
        let replica = if input.byte() < 230 { index as u32 } else { input.below(5) as u32 };
        changes.push(view_change(input, view, ReplicaId((replica + u32::from(start > 250)) % 5)));
    }
    if !changes.iter().any(|change| change.replica == primary) && start < 200 {
        changes.pop();
        changes.push(view_change(input, view, primary));
        changes.sort_by_key(|change| change.replica);
    }
    let mut body = (*cluster().new_view(view, changes)).clone();
    match input.byte() {
        101 => drop(body.pre_prepares.pop()),
        102 => body.pre_prepares.extend(body.pre_prepares.first().cloned()),
        103 => body.pre_prepares.reverse(),
        104 => body.pre_prepares.push(cluster().pre_prepare(view, SequenceNumber(input.number()), NULL_DIGEST)),
        105 => body.pre_prepares.iter_mut().for_each(|header| *header = cluster().pre_prepare(view, header.sequence, NULL_DIGEST)),
        106 => body.pre_prepares.iter_mut().for_each(|header| {
            *header = cluster().pre_prepare(View(view.0 + 4), header.sequence, header.digest);
        }),
        107 => body.replica = ReplicaId(input.below(5) as u32),
        108 => body.view = View(input.number()),
        _ => {}
    }
    cluster().signer(body.replica).sign(body).into_inner()
}

fn view_change(input: &mut Input<'_>, view: View, replica: ReplicaId) -> Signed<ViewChange> {
    let low = 4 * u64::from(input.byte() % 3);
    let stable = (low > 0).then(|| cluster().stable(SequenceNumber(low), Digest::of("state", &[&low.to_le_bytes()])));
    let mut prepared = Vec::new();
    let mut sequence = low;
    for _ in 0..input.byte() % 4 {
        sequence += 1 + u64::from(input.byte() % 6);
        let older = View(u64::from(input.byte()) % view.0);
        let (sequence, choice) = (SequenceNumber(sequence), input.below(8));
        prepared.push(match choice {
            0..4 => cluster().prepared(older, sequence, cluster().digest(choice)),
            _ => PreparedCertificate::reported_vote(older, sequence, cluster().digest(choice % 2)),
        });
    }
    let mut body = ViewChange { view, stable, prepared, replica };
    match input.byte() {
        101 => body.prepared.reverse(),
        102 => body.prepared.extend(body.prepared.first().cloned()),
        103 => body.prepared.iter_mut().for_each(|certificate| certificate.prepares.truncate(1)),
        104 => body.prepared.iter_mut().for_each(|certificate| certificate.view = certificate.view.next()),
        105 => body.stable.iter_mut().for_each(|stable| stable.checkpoints.truncate(2)),
        106 => body.stable = Some(cluster().stable(SequenceNumber(0), NULL_DIGEST)),
        107 => body.view = View(input.number()),
        108 => body.prepared.push(cluster().prepared(view, SequenceNumber(low + 1), NULL_DIGEST)),
        109 => body.prepared.push(cluster().prepared(View(0), SequenceNumber(input.number()), NULL_DIGEST)),
        110 => return cluster().signer(ReplicaId(replica.0 + 1)).sign(body).into_inner(),
        _ => {}
    }
    cluster().signer(replica).sign(body).into_inner()
}
