//! Tests of the splicer, which combines valid messages into invalid ones.

use crate::world::{id, setup, status};
use pbft_byzantine::Strategy;
use pbft_message::{Message, View};
use std::collections::BTreeSet;

#[test]
fn a_splicer_breaks_many_rules_and_sends_no_valid_splice() {
    let own = id(1);
    let (world, mut liar) = setup(4, Strategy::Splicer, own);
    let batch = world.batch(&[0]);
    for from in world.others(own) {
        for (view, sequence) in [(0, 4), (0, 5), (1, 17)] {
            liar.receives(from, &world.pre_prepare(view, sequence, &batch));
            liar.receives(from, &world.commit(view, sequence, batch.digest(), from));
            if from != world.genesis().primary(View(view)) {
                liar.receives(from, &world.prepare(view, sequence, batch.digest(), from));
            }
        }
        liar.receives(from, &world.checkpoint(4, batch.digest(), from));
        liar.receives(from, &Message::ViewChange(world.view_change(1, None, &[], from)));
    }

    let sent = (0..100).flat_map(|_| liar.sends_to(id(2), &status(1, 17)));
    let splices = sent.filter(|message| !matches!(message, Message::Status(_)));
    let refusals: BTreeSet<_> =
        splices.map(|splice| (splice.name(), world.verify(own, &splice).unwrap_err().to_string())).collect();
    let reasons = |name| refusals.iter().filter(|(refused, _)| *refused == name).count();
    let names = ["pre-prepare", "committed", "stable", "view-change", "new-view", "evidence", "witness"];
    assert_eq!(names.map(reasons), [4, 4, 3, 8, 7, 6, 2], "{refusals:#?}");
}
