//! The `padder` strategy: a primary that keeps its whole term and orders as little as it can (R18).
//!
//! Backups time only each client's lowest request, and only if it is small. The padder orders just those, in one batch shortly before
//! a wait would earn it a strike. A replica holds no client's key, so the padding is copies of these requests, which execute only once.
//!
//! The replica behind the hook would order everything at once. The hook therefore hides its proposals, and makes its own. It casts
//! no votes for them, because the replica's next VIEW-CHANGE would then be evidence of a hidden certificate (R17).

use crate::support::{Context, Recent, ViewTracker, send_to};
use pbft_message::{
    Batch, Blob, ClientId, Item, LARGE_BODY_BYTES, Message, Notice, PrePrepare, ReplicaMessage, Request, SequenceNumber, Signed,
    Timestamp, Verified, View, codec,
};
use pbft_protocol::{Now, Outbound, Outgoing, Traffic};
use std::collections::BTreeMap;
use std::time::Duration;

/// The requests kept of each client. Backups relay a later one again when it becomes the lowest.
const KEPT_PER_CLIENT: usize = 64;
/// The number of ordered requests that are remembered, so that a late relay does not use up a client's turn.
const REMEMBERED: usize = 1 << 14;
/// The room in a batch that is kept for its header.
const HEADER_BYTES: usize = 64;

pub fn outbound(context: &Context, base_timeout: Duration) -> Outbound {
    let mut padder = Padder {
        context: context.clone(),
        // A batch leaves with the next traffic, at most a fifth of the timeout later, and must commit within the timeout.
        period: base_timeout.checked_div(5).unwrap_or_default().saturating_mul(3),
        tracker: ViewTracker::default(),
        ordered: Recent::new(REMEMBERED),
        term: Term::default(),
    };
    Box::new(move |now, traffic| {
        let mut leaving = padder.on_traffic(traffic);
        leaving.extend(padder.propose_if_due(now).unwrap_or_default());
        leaving
    })
}

struct Padder {
    context: Context,
    period: Duration,
    tracker: ViewTracker,
    ordered: Recent<(ClientId, Timestamp), ()>,
    term: Term,
}

/// The state for the replica's current view. It stays empty if another replica leads.
#[derive(Default)]
struct Term {
    view: View,
    /// The last sequence number that was proposed honestly, such as a re-proposal.
    honest_through: SequenceNumber,
    /// The sequence number of the hook's next batch, once the hook has taken over.
    next: Option<SequenceNumber>,
    due: Duration,
    waiting: BTreeMap<ClientId, BTreeMap<Timestamp, Signed<Request>>>,
}

impl Padder {
    fn on_traffic(&mut self, traffic: Traffic<'_>) -> Vec<Outgoing> {
        match traffic {
            Traffic::Received { from, message } if self.context.is_primary(self.term.view) => send_to(from, self.on_relay(message)),
            Traffic::Received { .. } => Vec::new(),
            Traffic::Leaving { to, message } => send_to(to, self.passes(&message).then_some(*message)),
            Traffic::Answering { message } => {
                if let ReplicaMessage::Replies(replies) = &*message {
                    for reply in replies {
                        self.mark_ordered(reply.client, reply.timestamp);
                    }
                }
                vec![Outgoing::Client(*message)]
            }
        }
    }

    /// Keeps a relayed request, and pulls an offered one. The replica would not, since it has that from the client.
    fn on_relay(&mut self, message: &Message) -> Option<Message> {
        match message {
            Message::Request(request) => {
                self.keep(request.clone());
                None
            }
            Message::Notice(Notice::Offer(item @ Item::Request(client, timestamp), body)) if !body.is_large() => {
                self.is_new(*client, *timestamp).then_some(Message::Notice(Notice::Pull(*item)))
            }
            _ => None,
        }
    }

    /// Follows the replica, and returns whether its message may leave.
    fn passes(&mut self, message: &Message) -> bool {
        let view = self.tracker.observe(message);
        if view != self.term.view {
            self.term = Term { view, ..Term::default() };
        }
        let leads = self.context.is_primary(view);
        match message {
            Message::NewView(new_view) if leads && new_view.view == view => {
                let last = new_view.pre_prepares.last().map(|header| header.sequence);
                self.term.honest_through = self.term.honest_through.max(last.unwrap_or_default());
                true
            }
            Message::PrePrepare { header, body } if leads && header.view == view => {
                self.on_own_proposal(header.sequence, body);
                !self.is_hidden(view, header.sequence)
            }
            Message::PrePrepare { header, .. } => !self.is_hidden(header.view, header.sequence),
            Message::Prepare { prepare, .. } => !self.is_hidden(prepare.view, prepare.sequence),
            Message::Commit(commit) => !self.is_hidden(commit.view, commit.sequence),
            Message::Notice(Notice::Proposing(..)) => false,
            _ => true,
        }
    }

    /// Takes over at the view's first new batch. Requests that clients send to the primary alone show only in its proposals.
    fn on_own_proposal(&mut self, sequence: SequenceNumber, body: &Blob) {
        if sequence <= self.term.honest_through {
            return;
        }
        match codec::decode::<(u64, Vec<Signed<Request>>)>(body) {
            Ok((_, requests)) => {
                if self.term.next.is_none() {
                    self.term.honest_through = sequence.minus(1);
                    self.term.next = Some(sequence);
                }
                for request in requests {
                    self.keep(request);
                }
            }
            Err(_) if self.term.next.is_none() => self.term.honest_through = sequence,
            Err(_) => {}
        }
    }

    /// A late message from an earlier term could still show a hidden proposal's signature, so all of those are hidden.
    fn is_hidden(&self, view: View, sequence: SequenceNumber) -> bool {
        let is_taken_over = self.term.next.is_some() && sequence > self.term.honest_through;
        self.context.is_primary(view) && (view < self.term.view || is_taken_over)
    }

    fn is_new(&self, client: ClientId, timestamp: Timestamp) -> bool {
        let is_waiting = self.term.waiting.get(&client).is_some_and(|queue| queue.contains_key(&timestamp));
        !is_waiting && self.ordered.get(&(client, timestamp)).is_none()
    }

    fn keep(&mut self, request: Signed<Request>) {
        if request.size() >= LARGE_BODY_BYTES || !self.is_new(request.client, request.timestamp) {
            return;
        }
        let queue = self.term.waiting.entry(request.client).or_default();
        queue.insert(request.timestamp, request);
        if queue.len() > KEPT_PER_CLIENT {
            queue.pop_last();
        }
    }

    fn mark_ordered(&mut self, client: ClientId, timestamp: Timestamp) {
        self.ordered.get_or((client, timestamp), || ());
        if let Some(queue) = self.term.waiting.get_mut(&client) {
            queue.remove(&timestamp);
        }
    }

    fn propose_if_due(&mut self, now: Now) -> Option<Vec<Outgoing>> {
        let sequence = self.term.next.filter(|_| now.monotonic >= self.term.due)?;
        let turns = self.take_turns();
        if turns.is_empty() {
            return None;
        }
        self.term.next = Some(sequence.next());
        self.term.due = now.monotonic.saturating_add(self.period);

        let batch = Batch::of_verified(now.wall, padded(turns, self.room().min(LARGE_BODY_BYTES.saturating_sub(HEADER_BYTES))));
        let signer = &self.context.signer;
        let header = PrePrepare { view: self.term.view, sequence, digest: batch.digest(), replica: signer.replica() };
        let proposal = Message::PrePrepare { header: signer.sign(header).into_inner(), body: batch.bytes().clone() };
        Some(self.context.peers().into_iter().map(|to| Outgoing::Replica(to, proposal.clone())).collect())
    }

    /// Removes each client's lowest request, as far as they fit into a batch.
    fn take_turns(&mut self) -> Vec<Verified<Signed<Request>>> {
        let mut room = self.room();
        let mut lowest = Vec::new();
        for queue in self.term.waiting.values_mut() {
            if let Some(entry) = queue.first_entry()
                && let Some(left) = room.checked_sub(entry.get().size())
            {
                room = left;
                lowest.push(entry.remove());
            }
        }
        let turns: Vec<_> = self.context.authenticator.verify_requests(lowest).into_iter().flatten().collect();
        for request in &turns {
            self.mark_ordered(request.client, request.timestamp);
        }
        turns
    }

    fn room(&self) -> usize {
        self.context.authenticator.genesis().parameters.max_batch_bytes.saturating_sub(HEADER_BYTES)
    }
}

/// The requests, followed by copies of them up to `bytes`. A larger batch would take long enough to risk a strike.
fn padded(turns: Vec<Verified<Signed<Request>>>, bytes: usize) -> Vec<Verified<Signed<Request>>> {
    let mut size: usize = turns.iter().map(|request| request.size()).sum();
    let mut requests = turns.clone();
    for copy in turns.into_iter().cycle() {
        size = size.saturating_add(copy.size());
        if size > bytes {
            break;
        }
        requests.push(copy);
    }
    requests
}
