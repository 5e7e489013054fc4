//! One watcher's options, and the selection of its events.

use super::batch::Batch;
use super::segment::event_bytes;
use crate::api::{StoreStatus, key_value, signed};
use crate::limits::WATCH_RESPONSE_BYTES;
use crate::proto::event::EventType;
use crate::proto::watch_create_request::FilterType;
use crate::proto::{self, KeyValue, WatchCreateRequest};
use pbft_services::kv::{Event, KeyRange};

/// The options of a watcher.
pub struct Watcher {
    pub keys: KeyRange,
    wants_puts: bool,
    wants_deletes: bool,
    /// The revision after which events carry the previous entry. `None` if the client did not ask for it.
    previous_after: Option<u64>,
    allows_fragments: bool,
    pub wants_progress: bool,
    /// The first revision of interest.
    pub start: u64,
    /// The revision in the response that created it. No progress may report a lower one.
    pub created_at: u64,
}

impl Watcher {
    /// The gateway may still hold entries from before the store's compacted revision, but etcd would not report them.
    pub fn new(request: &WatchCreateRequest, keys: KeyRange, start: u64, status: &StoreStatus) -> Self {
        Self {
            keys,
            wants_puts: !request.filters.contains(&FilterType::Noput.into()),
            wants_deletes: !request.filters.contains(&FilterType::Nodelete.into()),
            previous_after: request.prev_kv.then_some(status.compacted),
            allows_fragments: request.fragment,
            wants_progress: request.progress_notify,
            start,
            created_at: status.revision,
        }
    }

    /// The events of a batch that pass the watcher's filters.
    pub fn select<'a>(&'a self, batch: &'a Batch) -> impl Iterator<Item = &'a Event> {
        batch.events().filter(|event| self.wants(event))
    }

    /// The number of `events` for the next response, and their size. It takes all, unless the watcher allows fragments.
    pub fn next_response<'a>(&self, events: impl Iterator<Item = &'a Event>) -> (usize, usize) {
        let (mut count, mut bytes) = (0_usize, 0_usize);
        for size in events.map(event_bytes) {
            if self.allows_fragments && count > 0 && bytes.saturating_add(size) > WATCH_RESPONSE_BYTES {
                break;
            }
            (count, bytes) = (count.saturating_add(1), bytes.saturating_add(size));
        }
        (count, bytes)
    }

    pub fn wants(&self, event: &Event) -> bool {
        if event.entry.is_some() { self.wants_puts } else { self.wants_deletes }
    }

    pub fn convert(&self, event: &Event) -> proto::Event {
        let (kind, kv) = match &event.entry {
            Some(entry) => (EventType::Put, key_value(entry.clone())),
            None => (
                EventType::Delete,
                KeyValue { key: event.key.0.clone(), mod_revision: signed(event.revision), ..KeyValue::default() },
            ),
        };
        let previous = event.previous.as_ref().filter(|_| self.previous_after.is_some_and(|revision| event.revision > revision));
        proto::Event { r#type: kind.into(), kv: Some(kv), prev_kv: previous.cloned().map(key_value) }
    }
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;
    use crate::watch::batch::Part;
    use crate::watch::segment::tests::deletion;
    use pbft_services::kv::Revision;

    #[test]
    fn a_revision_is_split_only_for_a_watcher_that_allows_fragments() {
        let events = deletion(5, &vec![b'a'; 400_000]).events.into_iter().cycle().take(5).collect();
        let mut batch = Batch::empty(6);
        batch.parts.push(Part::whole(Revision { revision: 5, events }));
        for (fragment, count) in [(false, 5), (true, 2)] {
            let watcher = Watcher::new(
                &WatchCreateRequest { fragment, ..Default::default() },
                KeyRange::prefix("a"),
                5,
                &StoreStatus::default(),
            );
            assert_eq!(watcher.next_response(watcher.select(&batch)), (count, count * 400_064));
        }
    }
}
