//! The `trickler` strategy: abuses the notices about large bodies (R24).
//!
//! It offers requests that it never sends, also those that others offered, and with inflated sizes. It announces large bodies and
//! then sends them at 1 KiB/s, or never if its seed is odd. As primary it also announces proposals that do not exist, which with
//! every fourth seed exceed the size limit.

use crate::support::{Context, send_to};
use pbft_crypto::Digest;
use pbft_message::{Descriptor, Item, Message, Notice, ReplicaId, Status};
use pbft_protocol::{Bandwidth, Outbound, Outgoing, Traffic};
use std::collections::BTreeMap;
use std::time::Duration;

const TRICKLE: Bandwidth = Bandwidth::new(1 << 10);
/// Maximum number of bodies held back. Further ones are dropped.
const MAX_HELD: usize = 64;
/// The number of sequence numbers for which false proposals are announced.
const ANNOUNCED: u64 = 3;

pub fn outbound(context: &Context) -> Outbound {
    let mut trickler = Trickler { context: context.clone(), held: BTreeMap::new(), last_offered: None };
    Box::new(move |now, traffic| {
        let mut leaving = match traffic {
            Traffic::Received { message, .. } => trickler.on_receive(message),
            Traffic::Leaving { to, message } => send_to(to, trickler.on_send(now.monotonic, to, *message)),
            other => other.unchanged(),
        };
        let due = trickler.held.extract_if(.., |_, (due, _)| *due <= now.monotonic);
        leaving.extend(due.map(|((to, _), (_, message))| Outgoing::Replica(to, message)));
        leaving
    })
}

struct Trickler {
    context: Context,
    /// The large messages on their way, each with the time of its last byte.
    held: BTreeMap<(ReplicaId, Digest), (Duration, Message)>,
    /// The last request that it has heard of.
    last_offered: Option<(Item, Descriptor)>,
}

impl Trickler {
    fn on_receive(&mut self, message: &Message) -> Vec<Outgoing> {
        match message {
            Message::Notice(Notice::Offer(item @ Item::Request(..), body)) => self.last_offered = Some((*item, *body)),
            Message::Request(request) => {
                self.last_offered = Some((Item::Request(request.client, request.timestamp), Descriptor::of_request(request)));
            }
            // It claims to send any body that a peer lacks.
            Message::FetchBody { digest } => {
                let body = Descriptor::new(*digest, self.context.authenticator.genesis().parameters.max_batch_bytes);
                let claim = |to| Outgoing::Replica(to, Message::Notice(Notice::Sending(body)));
                return self.context.peers().into_iter().map(claim).collect();
            }
            _ => {}
        }
        Vec::new()
    }

    fn on_send(&mut self, now: Duration, to: ReplicaId, message: Message) -> Vec<Message> {
        match (message.transfer_digest(), &message) {
            (_, Message::Request(request)) => {
                vec![Message::Notice(Notice::Offer(
                    Item::Request(request.client, request.timestamp),
                    Descriptor::of_request(request),
                ))]
            }
            (Some(digest), Message::PrePrepare { body, .. } | Message::Body(body)) => {
                if self.context.seed.is_multiple_of(2) && self.held.len() < MAX_HELD {
                    let due = now.saturating_add(TRICKLE.transmission_time(body.len()));
                    self.held.entry((to, digest)).or_insert((due, message));
                }
                Vec::new()
            }
            (_, Message::Status(status)) => {
                let notices = self.false_notices(status);
                std::iter::once(message).chain(notices.into_iter().map(Message::Notice)).collect()
            }
            _ => vec![message],
        }
    }

    fn false_notices(&self, status: &Status) -> Vec<Notice> {
        let parameters = &self.context.authenticator.genesis().parameters;
        let offers = self.last_offered.into_iter().flat_map(|(item, body)| {
            [body, Descriptor::new(body.digest, parameters.max_request_bytes)].map(|body| Notice::Offer(item, body))
        });
        let sequences = (1..=ANNOUNCED).map(|ahead| status.executed.plus(ahead)).filter(|_| self.context.is_primary(status.view));
        let bytes = if self.context.seed % 4 == 3 { usize::MAX } else { parameters.max_batch_bytes };
        let proposals = sequences.map(|sequence| {
            let digest = Digest::of("a batch that does not exist", &[&sequence.0.to_le_bytes()]);
            Notice::Proposing(status.view, sequence, Descriptor::new(digest, bytes))
        });
        offers.chain(proposals).collect()
    }
}
