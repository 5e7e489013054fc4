//! Tests the import of entries with their own revisions (R30).

use super::chunks;
use super::version_2::{Fixture, SECOND};
use crate::kv::command::MAX_IMPORTED_REVISION;
use crate::kv::*;
use pbft_protocol::service::{Clock, Quota, Service};

pub fn entry(key: &str, create_revision: u64, mod_revision: u64) -> Entry {
    Entry { key: key.as_bytes().into(), value: key.as_bytes().into(), create_revision, mod_revision, version: 3, lease: 0 }
}

pub fn page(entries: impl Into<Vec<Entry>>) -> Command {
    Command::Import(ImportPage { entries: entries.into(), ..ImportPage::default() })
}

fn last_page(revision: u64) -> Command {
    Command::Import(ImportPage { revision, is_last: true, ..ImportPage::default() })
}

#[test]
fn r30_imported_entries_keep_their_numbers_and_no_watcher_misses_them_silently() {
    let mut fixture = Fixture::new();
    let entries = [entry("a", 5, 40), entry("b", 7, 9)];
    assert_eq!(fixture.run(page([entries[0].clone()])).unwrap().revision, 40);
    assert_eq!(fixture.run(page([entries[1].clone()])).unwrap().revision, 41);
    assert_eq!(fixture.revisions(41), Err(42));
    assert_eq!(fixture.run(last_page(50)).unwrap().revision, 50);
    assert_eq!(fixture.range(Range::new(KeyRange::prefix(""))).entries, entries);
    assert_eq!(fixture.run(page([])), Err(StoreError::NotEmpty));

    assert_eq!((fixture.put("a", "a"), fixture.revisions(50)), (51, Err(51)));
    let event = fixture.revisions(51).unwrap().remove(0).events.remove(0);
    assert_eq!([event.previous, event.entry], [entry("a", 5, 40), Entry { version: 4, ..entry("a", 5, 51) }].map(Some));
}

#[test]
fn r30_an_import_outlasts_a_restore_and_an_expiry_but_not_another_write() {
    let mut fixture = Fixture::new();
    fixture.run(Command::Grant { id: 1, ttl: 2, sent: 0 }).unwrap();
    fixture.run(page([entry("a", 2, 2), entry("b", 3, 3), Entry { lease: 1, ..entry("c", 4, 4) }])).unwrap();
    let mut copy = fixture.restored();
    assert_eq!(chunks(&*copy.store.snapshot()), chunks(&*fixture.store.snapshot()));
    copy.store.advance_clock(2 * SECOND + 5, 1);
    let removed = ["a", "absent"].map(|key| key.as_bytes().into()).into();
    assert_eq!(copy.run(Command::Import(ImportPage { removed, ..ImportPage::default() })).unwrap().revision, 6);
    assert_eq!(copy.at(0), ["b=b"]);
    copy.put("d", "new");
    assert_eq!(copy.run(last_page(9)), Err(StoreError::NotEmpty));
}

#[test]
fn r30_an_invalid_page_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.store.set_quota(1000);
    let valid = entry("a", 2, 2);
    for (invalid, error) in [
        (entry("", 2, 2), StoreError::EmptyKey),
        (valid.clone(), StoreError::DuplicateKey),
        (entry("b", 0, 2), StoreError::InvalidRevision),
        (entry("b", 3, 2), StoreError::InvalidRevision),
        (entry("b", 2, MAX_IMPORTED_REVISION + 1), StoreError::InvalidRevision),
        (Entry { version: 0, ..entry("b", 2, 2) }, StoreError::InvalidRevision),
        (Entry { lease: 1, ..entry("b", 2, 2) }, StoreError::LeaseNotFound),
        (entry(&"b".repeat(300), 2, 2), StoreError::NoSpace { quota: 1000 }),
    ] {
        assert_eq!(fixture.run(page([valid.clone(), invalid])), Err(error));
    }
    assert_eq!(fixture.run(last_page(u64::MAX)), Err(StoreError::InvalidRevision));
    assert_eq!((fixture.at(0), fixture.store.revision()), (Vec::new(), 1));
    assert_eq!(Fixture::of_version(2).run(page([valid])), Err(StoreError::Unsupported));
}
