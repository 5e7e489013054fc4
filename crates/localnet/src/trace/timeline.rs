//! Joins the records of senders, receivers and the devnet's client into the messages that the page draws.

use super::record::{BatchedRequest, Sent};
use crate::live_view::summary::{Kind, Summary};
use pbft_message::{Chain, ClientId, Configuration, Epoch, ReplicaId, View};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum number of messages between two calls of [`Timeline::take`]. Further ones are dropped and counted.
const MAX_CHANGES: usize = 600;
/// Maximum number of records that wait for their other half, and the time that they wait, in microseconds.
const MAX_UNMATCHED: usize = 8192;
const MATCH_TIMEOUT: u64 = 5_000_000;
/// Number of signatures whose recipients are remembered.
const MAX_SIGNATURES: usize = 8192;
/// Number of requests that are remembered.
const MAX_REQUESTS: usize = 64;

/// A message as the page gets it. A party of `None` is the client.
#[derive(Clone, Debug, Serialize)]
pub struct Traced {
    id: u64,
    #[serde(serialize_with = "party")]
    from: Option<ReplicaId>,
    #[serde(serialize_with = "party")]
    to: Option<ReplicaId>,
    sent: u64,
    received: Option<u64>,
    epoch: Epoch,
    #[serde(flatten)]
    summary: Summary,
    fields: Value,
}

fn party<S: Serializer>(party: &Option<ReplicaId>, serializer: S) -> Result<S::Ok, S::Error> {
    match party {
        Some(replica) => replica.serialize(serializer),
        None => serializer.serialize_str("client"),
    }
}

/// A client's request. The client's own end is not traced, so its samples and retries to the backups are unknown.
struct TracedRequest {
    client: ClientId,
    operation: String,
    timestamp: Option<u64>,
    summary: Summary,
    copies: Vec<RequestCopy>,
}

/// A request on its way to one replica.
struct RequestCopy {
    id: u64,
    to: ReplicaId,
    sent: u64,
    source: &'static str,
}

/// The sender, the receiver and the content of a message.
type Route = (ReplicaId, ReplicaId, Summary);

#[derive(Default)]
pub struct Timeline {
    next_id: u64,
    changes: BTreeMap<u64, Traced>,
    dropped: u64,
    /// Messages whose arrival has not been reported, by route and id.
    in_flight: BTreeMap<(Route, u64), Traced>,
    /// Times of arrivals that were reported before the sending.
    early: BTreeSet<(Route, u64)>,
    requests: VecDeque<TracedRequest>,
    /// The page's client, and the latest epoch and view in the replies to it.
    page_client: Option<(ClientId, Option<(Epoch, View)>)>,
    recipients: BTreeMap<String, BTreeSet<ReplicaId>>,
    /// The keys of `recipients`, oldest first.
    signatures: VecDeque<String>,
}

impl Timeline {
    pub fn sent(&mut self, from: ReplicaId, sent: Sent, current: &Configuration) {
        let Sent { time, to, summary, fields, request } = sent;
        if let (Some(to), Some(signature)) = (to, &summary.signature) {
            self.add_recipient(signature, to);
        }
        if self.changes.len() >= MAX_CHANGES {
            self.dropped = self.dropped.saturating_add(1);
            return;
        }
        if let Some(request) = request {
            self.proposed(request, from, time, &summary, current);
        }
        if let Some((client, view)) = &mut self.page_client
            && fields.get("client") == Some(&json!(client))
        {
            *view = summary.view.map(|view| (current.epoch(), view)).max(*view);
        }
        let (id, epoch) = (self.new_id(), current.epoch());
        let mut message = Traced { id, from: Some(from), to, sent: time, received: None, epoch, summary, fields };
        if let Some(route) = to.map(|to| (from, to, message.summary.clone())) {
            let early = self.early.range((route.clone(), time)..=(route.clone(), u64::MAX)).next().cloned();
            message.received = early.and_then(|early| self.early.take(&early)).map(|(_, time)| time);
            if message.received.is_none() && self.in_flight.len() < MAX_UNMATCHED {
                self.in_flight.insert((route, id), message.clone());
            }
        }
        self.changes.insert(id, message);
    }

    pub fn received(&mut self, route: Route, time: u64) {
        let oldest = self.in_flight.range((route.clone(), 0)..=(route.clone(), u64::MAX)).next().map(|(key, _)| key.clone());
        if let Some(message) = oldest.and_then(|key| self.in_flight.remove(&key)) {
            self.changes.insert(message.id, Traced { received: Some(time), ..message });
        } else if self.early.len() < MAX_UNMATCHED {
            self.early.insert((route, time));
        }
    }

    /// Records a request that the page is about to send: to the primary that its client presumes, or to all if it is the first.
    pub fn submitted(&mut self, client: ClientId, operation: String, sent: u64, chain: &Chain) {
        let current = chain.head();
        let (members, view) = (current.amended(), self.page_client.get_or_insert((client, None)).1);
        let primary = view.map(|(epoch, view)| members.primary(if epoch == current.epoch() { view } else { chain.first_view() }));
        let recipients = members.replica_ids().filter(|id| primary.is_none_or(|primary| primary == *id));
        let copies = recipients.map(|to| RequestCopy { id: self.new_id(), to, sent, source: "sent by this page" }).collect();
        self.show_request(
            TracedRequest { client, operation, timestamp: None, summary: Summary::new(Kind::Request), copies },
            current,
        );
    }

    /// Completes a request from the batch in which `primary` proposed it. For another client, the timestamp is the time of sending.
    fn proposed(&mut self, batched: BatchedRequest, primary: ReplicaId, time: u64, batch: &Summary, current: &Configuration) {
        let BatchedRequest { client, timestamp, signature, operation } = batched;
        let summary = Summary { sequence: batch.sequence, signature: Some(signature), ..Summary::new(Kind::Request) };
        if self.requests.iter().any(|known| known.summary == summary) {
            return;
        }
        let is_same = |known: &TracedRequest| {
            let is_earlier = known.copies.iter().all(|copy| copy.sent <= timestamp);
            known.client == client && known.operation == operation && known.timestamp.map_or(is_earlier, |known| known == timestamp)
        };
        let known = self.requests.iter().rposition(is_same).and_then(|index| self.requests.remove(index));
        let mut copies = known.map(|known| known.copies).unwrap_or_default();
        if copies.iter().all(|copy| copy.to != primary) {
            let is_recent = copies.is_empty() && (time.saturating_sub(MATCH_TIMEOUT)..time).contains(&timestamp);
            let sent = if is_recent { timestamp } else { time.saturating_sub(1) };
            copies.push(RequestCopy { id: self.new_id(), to: primary, sent, source: "inferred from the batch" });
        }
        self.show_request(TracedRequest { client, operation, timestamp: Some(timestamp), summary, copies }, current);
    }

    fn show_request(&mut self, request: TracedRequest, current: &Configuration) {
        let TracedRequest { client, operation, timestamp, summary, copies } = &request;
        for &RequestCopy { id, to, sent, source } in copies {
            let fields = json!({ "operation": operation, "client": client, "timestamp": timestamp, "source": source });
            let (summary, epoch) = (summary.clone(), current.epoch());
            self.changes.insert(id, Traced { id, from: None, to: Some(to), sent, received: None, epoch, summary, fields });
        }
        if self.requests.len() >= MAX_REQUESTS {
            self.requests.pop_front();
        }
        self.requests.push_back(request);
    }

    const fn new_id(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id = id.saturating_add(1);
        id
    }

    pub fn add_recipient(&mut self, signature: &str, to: ReplicaId) {
        if !self.recipients.contains_key(signature) {
            self.signatures.push_back(signature.to_owned());
        }
        self.recipients.entry(signature.to_owned()).or_default().insert(to);
        if self.signatures.len() > MAX_SIGNATURES
            && let Some(oldest) = self.signatures.pop_front()
        {
            self.recipients.remove(&oldest);
        }
    }

    /// The replicas to which the message with this signature was sent, as far as is known.
    pub fn recipients(&self, signature: &str) -> BTreeSet<ReplicaId> {
        self.recipients.get(signature).cloned().unwrap_or_default()
    }

    /// Returns the new and changed messages in order of sending, and the number dropped. Forgets old unmatched records.
    pub fn take(&mut self, now: u64) -> (Vec<Traced>, u64) {
        let oldest = now.saturating_sub(MATCH_TIMEOUT);
        self.in_flight.retain(|_, message| message.sent >= oldest);
        self.early.retain(|(_, time)| *time >= oldest);
        let mut messages: Vec<Traced> = std::mem::take(&mut self.changes).into_values().collect();
        messages.sort_by_key(|message| message.sent);
        (messages, std::mem::take(&mut self.dropped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_admin::diagnosis::doctor::fixture::without;

    const SUSPECT: Summary = Summary::new(Kind::Suspect);

    fn send(timeline: &mut Timeline, time: u64) {
        let sent = Sent { time, to: Some(ReplicaId(1)), summary: SUSPECT, fields: Value::Null, request: None };
        timeline.sent(ReplicaId(0), sent, &Configuration::of_genesis(without(&[]).genesis));
    }

    fn times(timeline: &mut Timeline) -> Vec<(u64, u64, Option<u64>)> {
        timeline.take(100).0.iter().map(|message| (message.id, message.sent, message.received)).collect()
    }

    #[test]
    fn an_arrival_completes_its_message_whichever_is_reported_first() {
        let mut timeline = Timeline::default();
        send(&mut timeline, 10);
        assert_eq!(times(&mut timeline), [(0, 10, None)]);
        timeline.received((ReplicaId(0), ReplicaId(1), SUSPECT), 11);
        timeline.received((ReplicaId(0), ReplicaId(1), SUSPECT), 21);
        send(&mut timeline, 20);
        assert_eq!(times(&mut timeline), [(0, 10, Some(11)), (1, 20, Some(21))]);
    }

    #[test]
    fn a_flood_is_dropped_and_counted_and_later_forgotten() {
        let mut timeline = Timeline::default();
        (0..MAX_CHANGES + 5).for_each(|_| send(&mut timeline, 10));
        let (messages, dropped) = timeline.take(MATCH_TIMEOUT + 11);
        assert_eq!((messages.len(), dropped, timeline.in_flight.len()), (MAX_CHANGES, 5, 0));
    }
}
