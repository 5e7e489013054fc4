//! Tests of the client's acceptance of events (R26).

use super::version_2::{Fixture, delete};
use crate::kv::*;

fn page(revisions: &[u64]) -> EventPage {
    let event =
        |revision: &u64| Event { revision: *revision, key: b"k"[..].into(), entry: None, previous: None, ends_revision: true };
    EventPage::Events(revisions.iter().map(event).collect())
}

#[test]
fn r26_a_client_accepts_the_longest_prefix_that_a_weak_quorum_shares() {
    let compacted = |oldest| EventPage::Compacted { oldest };
    for (pages, weak_quorum, agreed) in [
        (vec![page(&[2, 3])], 2, None),
        (vec![page(&[2, 3]), page(&[3])], 2, None),
        (vec![page(&[2, 3]), page(&[2, 9, 4])], 2, Some(page(&[2]))),
        (vec![page(&[2]), page(&[2, 3, 4]), page(&[2, 3])], 2, Some(page(&[2, 3]))),
        (vec![page(&[2, 9]), page(&[2, 9]), page(&[2, 3])], 3, Some(page(&[2]))),
        (vec![page(&[]), page(&[])], 2, None),
        (vec![compacted(9), page(&[2])], 2, None),
        (vec![compacted(u64::MAX), compacted(5), page(&[2])], 2, Some(compacted(5))),
        (vec![compacted(9), compacted(9), page(&[2]), page(&[2])], 2, Some(page(&[2]))),
    ] {
        assert_eq!(agreed_page(&pages, weak_quorum), agreed, "{pages:?}");
    }
}

#[test]
fn r26_a_revision_larger_than_a_page_is_delivered_whole() {
    let mut fixture = Fixture::new();
    (0..5).for_each(|key| _ = fixture.put(&key.to_string(), &"x".repeat(200_000)));
    fixture.run(Command::Action(delete(KeyRange::prefix("")))).unwrap();
    let Some(EventPage::Events(first)) = fixture.page(Cursor { revision: 7, index: 0 }) else { panic!("no events") };
    assert_eq!((first.len(), RevisionAssembler::new(7).extend(first)), (2, vec![]));
    let revisions = fixture.revisions(7).unwrap();
    assert_eq!(revisions.iter().map(|revision| revision.events.len()).collect::<Vec<_>>(), [5]);
    assert_eq!(fixture.page(Cursor { revision: 8, index: 0 }), None);
}

#[test]
fn r26_a_compaction_that_leaves_the_cursor_readable_is_no_answer() {
    let pages = [EventPage::Compacted { oldest: 5 }, EventPage::Compacted { oldest: 6 }, page(&[]), page(&[5])];
    assert_eq!(pages.map(|page| page.can_answer(Cursor { revision: 5, index: 0 })), [false, true, false, true]);
}
