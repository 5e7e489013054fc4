//! The `wrong-replier` strategy: sends clients false replies, reads, attestations and events.
//!
//! A reply has a wrong result, sequence number, view or request digest, or is a refusal from before or after ordering. The
//! request's digest selects the fault, so all replicas with this strategy agree and a client sees up to f matching lies.
//! An attestation is validly signed, for a wrong result or sequence number.
//! A read is answered with an earlier answer, which supports a lagging replica, or with a false revision or false results.
//!
//! A page of events has a changed, missing, repeated or invented event, or claims a compaction. Its first revision selects the fault.
//! A page of selected events may also end too early or too late, or claim a backlog or new rights. Its query selects the fault.
//! A fetch is declined or ignored, or gets a page with a changed byte, a false digest, or the true digest without the page.

use crate::Context;
use pbft_crypto::Digest;
use pbft_message::{Attestation, Blobs, FetchAnswer, Outcome, ReadAnswer, ReplicaMessage, Reply, RequestRefusal, View, codec};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use pbft_services::kv::{Cursor, Event, EventPage, PlacedEvent, WatchAnswer, WatchPage};
use std::collections::VecDeque;

/// The number of answers to reads that are kept for replay.
const KEPT_READS: usize = 3;

pub fn outbound(context: &Context) -> Outbound {
    let (signer, mut earlier) = (context.signer.clone(), VecDeque::new());
    Box::new(move |_, traffic| match traffic {
        Traffic::Answering { message } => match *message {
            ReplicaMessage::Replies(replies) => replies.into_iter().map(|reply| Outgoing::Client(answer(reply))).collect(),
            ReplicaMessage::ServiceAnswer { query, answer } => {
                let answer = match codec::decode(&answer) {
                    Ok(WatchAnswer::Page(page)) => codec::encode(&false_selection(query, page)).into(),
                    _ => codec::decode(&answer).map_or(answer, |page| codec::encode(&false_page(page)).into()),
                };
                vec![Outgoing::Client(ReplicaMessage::ServiceAnswer { query, answer })]
            }
            ReplicaMessage::Attestation { query, attestation } => {
                let attestation = signer.sign(false_attestation(*attestation)).into_inner();
                vec![Outgoing::Client(ReplicaMessage::Attestation { query, attestation })]
            }
            ReplicaMessage::Read(answer) => vec![Outgoing::Client(ReplicaMessage::Read(false_read(answer, &mut earlier)))],
            ReplicaMessage::Fetched { query, answer } => {
                Vec::from_iter(false_fetch(query, answer).map(|answer| Outgoing::Client(ReplicaMessage::Fetched { query, answer })))
            }
            other => vec![Outgoing::Client(other)],
        },
        other => other.unchanged(),
    })
}

fn answer(reply: Reply) -> ReplicaMessage {
    let [first, second, ..] = reply.request.as_bytes();
    let Reply { client, timestamp, view, .. } = reply;
    let refused = |refusal| ReplicaMessage::Refused { client, timestamp, view, refusal };
    match (first % 6, second % 3) {
        (4, 0) => refused(RequestRefusal::TooOld),
        (4, 1) => refused(RequestRefusal::UnknownClient),
        (4, _) => refused(RequestRefusal::TimestampReused),
        _ => ReplicaMessage::Replies(vec![wrong(reply)]),
    }
}

fn wrong(mut reply: Reply) -> Reply {
    let [first, ..] = reply.request.as_bytes();
    match first % 6 {
        0 => reply.outcome = other_results(reply.outcome),
        1 => reply.sequence = reply.sequence.next(),
        2 => reply.view = View(reply.view.0.saturating_add(1000)),
        3 => reply.outcome = Outcome::Refused(RequestRefusal::TooOld),
        _ => reply.request = Digest::of("another request", &[reply.request.as_bytes()]),
    }
    reply
}

fn false_read(honest: ReadAnswer, earlier: &mut VecDeque<ReadAnswer>) -> ReadAnswer {
    earlier.push_front(honest.clone());
    earlier.truncate(KEPT_READS);
    match (honest.nonce % 6, earlier.back().cloned()) {
        (0..3, Some(stale)) => ReadAnswer { nonce: honest.nonce, epoch: honest.epoch, ..stale },
        (3, _) => ReadAnswer { revision: honest.revision.saturating_sub(1), ..honest },
        (4, _) => ReadAnswer { revision: honest.revision.saturating_add(1), ..honest },
        _ => ReadAnswer { results: Blobs::new(&vec![b"a lie"; honest.results.len()]), ..honest },
    }
}

fn false_fetch(query: u64, honest: FetchAnswer) -> Option<FetchAnswer> {
    Some(match (query % 7, honest) {
        (0, _) => return None,
        (1, _) => FetchAnswer::Declined,
        (2, FetchAnswer::Page(page)) => FetchAnswer::Digest(FetchAnswer::digest_of(&page)),
        (_, FetchAnswer::Page(page)) => {
            let mut bytes = page.to_vec();
            bytes.get_mut(page.len() / 2).into_iter().for_each(|byte| *byte ^= 1);
            FetchAnswer::Page(bytes.into())
        }
        _ => FetchAnswer::Digest(FetchAnswer::digest_of(b"a lie")),
    })
}

fn false_attestation(honest: Attestation) -> Attestation {
    let [first, ..] = honest.request.as_bytes();
    match first % 2 {
        0 => Attestation { results: Attestation::results_digest(&Blobs::new(&[b"a lie"])), ..honest },
        _ => Attestation { sequence: honest.sequence.next(), ..honest },
    }
}

/// The same number of results, all wrong.
fn other_results(outcome: Outcome) -> Outcome {
    let count = match outcome {
        Outcome::Executed(results) => results.len(),
        _ => 1,
    };
    Outcome::Executed(Blobs::new(&vec![b"a lie"; count]))
}

fn false_page(page: EventPage) -> EventPage {
    let EventPage::Events(mut events) = page else { return EventPage::Compacted { oldest: u64::MAX } };
    let Some(first) = events.first().cloned() else { return EventPage::Events(events) };
    let lie = || b"a lie".as_slice().into();
    match first.revision % 6 {
        0 => events.iter_mut().filter_map(|event| event.entry.as_mut()).take(1).for_each(|entry| entry.value = lie()),
        1 => _ = events.remove(0),
        2 => events.insert(0, first),
        3 => events.insert(0, Event { key: lie(), entry: None, ends_revision: false, ..first }),
        4 => events = vec![first.clone(), Event { revision: first.revision.saturating_add(1), entry: None, ..first }],
        _ => return EventPage::Compacted { oldest: first.revision.saturating_add(1) },
    }
    EventPage::Events(events)
}

fn false_selection(query: u64, mut page: WatchPage) -> WatchAnswer {
    let later = page.next.revision.saturating_add(5);
    let first = page.events.first().cloned();
    match (query % 9, first) {
        (0, Some(_)) => _ = page.events.remove(0),
        (1, Some(first)) => page.events.insert(0, first),
        (2, Some(_)) => page.events.iter_mut().take(1).for_each(|placed| placed.event.key = b"a lie".as_slice().into()),
        (3, Some(first)) => {
            page.events.truncate(1);
            page.next = Cursor { revision: first.event.revision, index: first.index.saturating_add(1) };
        }
        (4, Some(first)) => {
            let event = Event { revision: page.next.revision, ..first.event };
            page.events.push(PlacedEvent { index: page.next.index, event });
            page.next = Cursor::start_of(later);
        }
        (5, _) => page.more_through = Some(u64::MAX),
        (6, _) => return WatchAnswer::RightsChanged,
        (7, _) => return WatchAnswer::Compacted { oldest: later, is_total: true },
        _ => page = WatchPage { events: Vec::new(), next: Cursor::start_of(later), more_through: None },
    }
    WatchAnswer::Page(page)
}
