//! Builds signed new-views from view changes that a strategy chose.

use pbft_crypto::Digest;
use pbft_message::{NewView, NewViewPlan, PrePrepare, SequenceNumber, Signed, Signer, View, ViewChange};

/// A new-view with the pre-prepares that the view changes require. `None` if they contradict each other.
pub fn following(signer: &Signer, view: View, mut view_changes: Vec<Signed<ViewChange>>) -> Option<Signed<NewView>> {
    view_changes.sort_by_key(|change| change.replica);
    let plan = NewViewPlan::of(view_changes.iter().map(|change| &**change)).ok()?;
    let proposals: Vec<_> = plan.proposals().collect();
    Some(with(signer, view, view_changes, proposals))
}

/// A new-view with the given proposals, whether or not they follow from the view changes.
pub fn with(
    signer: &Signer,
    view: View,
    view_changes: Vec<Signed<ViewChange>>,
    proposals: Vec<(SequenceNumber, Digest)>,
) -> Signed<NewView> {
    let replica = signer.replica();
    let sign = |(sequence, digest)| signer.sign(PrePrepare { view, sequence, digest, replica }).into_inner();
    let pre_prepares = proposals.into_iter().map(sign).collect();
    signer.sign(NewView { view, view_changes, pre_prepares, replica }).into_inner()
}
