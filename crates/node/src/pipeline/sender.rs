//! Encodes outgoing messages and queues them on the network.

use crate::clock::Clock;
use crate::pipeline::access_list::AccessList;
use crate::shared::meters::Meters;
use crate::shared::requested_bodies::RequestedBodies;
use crate::shared::roster::Roster;
use bytes::Bytes;
use pbft_crypto::{Digest, PublicKey, SecretKey};
use pbft_message::{
    Chain, ClientId, Envelope, Message, Relay, RelayedQuery, ReplicaId, ReplicaMessage, Reply, VerifiedMessage, WIRE_VERSIONS,
    codec,
};
use pbft_network::{ConnectionId, Endpoint, Lane};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use pbft_storage::fail_point;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

/// Sends messages from any thread without blocking. If a peer's queue is full, the network drops and counts the message, and the
/// peer requests it again (R23).
#[derive(Clone)]
pub struct MessageSender {
    inner: Arc<Inner>,
    /// The epoch of the messages that this handle sends. Each thread switches its own handle, in order with its messages.
    roster: Arc<Roster>,
}

struct Inner {
    endpoint: Endpoint,
    /// Signs the answers that leave through a relay.
    transport_key: SecretKey,
    clock: Clock,
    /// The highest wire version of each peer, and the connection that told it. A peer without an entry is assumed to speak the lowest.
    versions: RwLock<BTreeMap<PublicKey, (ConnectionId, u16)>>,
    access: Arc<AccessList>,
    outbound: Option<Mutex<Outbound>>,
    requested_bodies: Arc<RequestedBodies>,
    meters: Arc<Meters>,
    /// Maximum bytes of replies packed into one frame.
    max_reply_frame_bytes: usize,
}

/// The parts that a [`MessageSender`] is made from.
pub struct SenderParts {
    pub endpoint: Endpoint,
    pub transport_key: SecretKey,
    pub clock: Clock,
    pub roster: Arc<Roster>,
    /// Finds the transport keys of clients.
    pub access: Arc<AccessList>,
    pub outbound: Option<Outbound>,
    pub requested_bodies: Arc<RequestedBodies>,
    pub meters: Arc<Meters>,
}

/// The way back to the client that has sent a query.
pub enum ReturnPath {
    /// The client's own connection.
    Connection(ConnectionId),
    /// The replica with the transport key `relay` has brought the query.
    Relay { relay: PublicKey, ticket: u64, query: RelayedQuery },
}

impl MessageSender {
    pub fn new(parts: SenderParts) -> Self {
        let SenderParts { endpoint, transport_key, clock, roster, access, outbound, requested_bodies, meters } = parts;
        let inner = Inner {
            endpoint,
            transport_key,
            clock,
            versions: RwLock::default(),
            access,
            outbound: outbound.map(Mutex::new),
            requested_bodies,
            meters,
            max_reply_frame_bytes: roster.members().service.max_result_bytes,
        };
        Self { inner: Arc::new(inner), roster }
    }

    pub const fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// A handle for the epoch of `roster`.
    pub fn with_roster(&self, roster: Arc<Roster>) -> Self {
        Self { inner: self.inner.clone(), roster }
    }

    /// Sends all further messages of this handle in the newest epoch of `chain`.
    pub fn enter_epoch(&mut self, chain: Chain) {
        self.roster = self.roster.next(chain);
    }

    /// Records the highest wire version that a connected replica speaks.
    pub fn set_wire_version(&self, peer: PublicKey, connection: ConnectionId, version: u16) {
        self.inner.versions.write().unwrap_or_else(PoisonError::into_inner).insert(peer, (connection, version));
    }

    /// Forgets it, unless another connection has replaced the closed one. The replica would then never get a PACE again.
    pub fn forget_wire_version(&self, peer: &PublicKey, closed: ConnectionId) {
        let mut versions = self.inner.versions.write().unwrap_or_else(PoisonError::into_inner);
        if versions.get(peer).is_some_and(|(connection, _)| *connection == closed) {
            versions.remove(peer);
        }
    }

    /// The highest wire version that a replica speaks.
    fn wire_version(&self, replica: ReplicaId) -> u16 {
        let versions = self.inner.versions.read().unwrap_or_else(PoisonError::into_inner);
        self.roster.others.get(&replica).and_then(|key| versions.get(key)).map_or(*WIRE_VERSIONS.start(), |(_, version)| *version)
    }

    /// The shortest round trip to a connected replica.
    pub fn round_trip(&self, replica: ReplicaId) -> Option<Duration> {
        self.inner.endpoint.min_round_trip(self.roster.others.get(&replica)?)
    }

    /// Returns whether a replica understands messages of this wire version.
    fn supports(&self, replica: ReplicaId, version: u16) -> bool {
        version <= *WIRE_VERSIONS.start() || version <= self.wire_version(replica)
    }

    fn frame(&self, message: &Message) -> Bytes {
        Envelope::encode(self.roster.epoch(), message).into()
    }

    /// Queues an encoded message for a replica: as a transfer if it carries a large body (R24), else on its lane.
    fn transmit(&self, to: ReplicaId, message: &Message, frame: Bytes) {
        let Some(key) = self.roster.others.get(&to).filter(|_| self.supports(to, message.wire_version())) else { return };
        let _ = match message.transfer_digest() {
            Some(digest) => self.inner.endpoint.transfer(key, digest, frame),
            None => self.inner.endpoint.send(key, lane(message), frame),
        };
        self.inner.meters.messages_sent.add(message.name(), 1);
    }

    /// Aborts a transfer that the replica no longer needs.
    pub fn cancel_transfer(&self, to: ReplicaId, digest: &Digest) {
        if let Some(key) = self.roster.others.get(&to) {
            self.inner.endpoint.cancel_transfer(key, digest);
        }
    }

    pub fn broadcast(&self, message: Message) {
        #[cfg(pbft_next_wire)]
        if matches!(message, Message::Status(_)) {
            self.broadcast(Message::Note);
        }
        if self.inner.outbound.is_some() {
            return self.roster.others.keys().for_each(|to| self.send(*to, message.clone()));
        }
        let frame = self.frame(&message);
        self.roster.others.keys().for_each(|to| self.transmit(*to, &message, frame.clone()));
        fail_point("send", "broadcast");
    }

    pub fn send(&self, to: ReplicaId, message: Message) {
        if let Message::FetchBody { digest } = &message {
            self.inner.requested_bodies.insert(*digest);
        }
        self.route(Traffic::Leaving { to, message: Box::new(message) });
    }

    /// Shows a received message to the `Outbound` hook, if there is one. Returns the message, or the hook's replacement for it.
    pub fn received(&self, from: ReplicaId, mut message: Message) -> Message {
        for outgoing in self.intercept(Traffic::Received { from, message: &message }) {
            match outgoing {
                Outgoing::Replica(to, replacement) if to == self.roster.own => message = replacement,
                other => self.dispatch(other),
            }
        }
        message
    }

    /// Runs traffic through the `Outbound` hook, if there is one.
    fn intercept(&self, traffic: Traffic<'_>) -> Vec<Outgoing> {
        match &self.inner.outbound {
            Some(outbound) => outbound.lock().unwrap_or_else(PoisonError::into_inner)(self.inner.clock.now(), traffic),
            None => traffic.unchanged(),
        }
    }

    /// Sends what the `Outbound` hook makes of the traffic.
    fn route(&self, traffic: Traffic<'_>) {
        self.intercept(traffic).into_iter().for_each(|outgoing| self.dispatch(outgoing));
        fail_point("send", "message");
    }

    fn dispatch(&self, outgoing: Outgoing) {
        match outgoing {
            Outgoing::Replica(to, message) => self.transmit(to, &message, self.frame(&message)),
            Outgoing::Client(message) => {
                let Some(key) = self.client(&message) else { return };
                if let ReplicaMessage::Replies(replies) = &message {
                    self.inner.meters.replies_sent.inc_by(replies.len() as u64);
                }
                let _ = self.inner.endpoint.send(&key, Lane::Votes, codec::encode(&message).into());
            }
        }
    }

    /// Returns the transport key of the client to which replies or a refusal are addressed.
    fn client(&self, message: &ReplicaMessage) -> Option<PublicKey> {
        let client = match message {
            ReplicaMessage::Replies(replies) => replies.first()?.client,
            ReplicaMessage::Refused { client, .. } => *client,
            _ => return None,
        };
        self.inner.access.transport_key(&client)
    }

    /// Sends replies to every connection of their client. Replies to the same client share frames.
    pub fn reply(&self, replies: Vec<Reply>) {
        let mut by_client: BTreeMap<ClientId, Vec<Reply>> = BTreeMap::new();
        for reply in replies {
            by_client.entry(reply.client).or_default().push(reply);
        }
        for replies in by_client.into_values().flat_map(|replies| self.frames(replies)) {
            self.route(Traffic::Answering { message: Box::new(ReplicaMessage::Replies(replies)) });
        }
    }

    fn frames(&self, replies: Vec<Reply>) -> Vec<Vec<Reply>> {
        let mut frames = vec![Vec::new()];
        let mut remaining = self.inner.max_reply_frame_bytes;
        for reply in replies {
            let size = codec::encoded_size(&reply);
            if let (Some(left), Some(last)) = (remaining.checked_sub(size), frames.last_mut()) {
                remaining = left;
                last.push(reply);
            } else {
                remaining = self.inner.max_reply_frame_bytes.saturating_sub(size);
                frames.push(vec![reply]);
            }
        }
        frames.retain(|frame| !frame.is_empty());
        frames
    }

    /// Responds on the connection that a query or request came from. Refusals, attestations and the service's answers go
    /// through the `Outbound` hook, if there is one.
    pub fn answer(&self, connection: ConnectionId, message: &ReplicaMessage) {
        // Replies must not wait behind large pages.
        let lane = match message {
            ReplicaMessage::Fetched { .. } | ReplicaMessage::Postings { .. } | ReplicaMessage::Relayed { .. } => Lane::Bulk,
            _ => Lane::Votes,
        };
        let send = |message: &ReplicaMessage| _ = self.inner.endpoint.send_to(connection, lane, codec::encode(message).into());
        let traffic = || Traffic::Answering { message: Box::new(message.clone()) };
        match (&self.inner.outbound, message) {
            (Some(_), ReplicaMessage::Refused { .. }) => self.route(traffic()),
            (
                Some(_),
                ReplicaMessage::ServiceAnswer { .. }
                | ReplicaMessage::Attestation { .. }
                | ReplicaMessage::Read(_)
                | ReplicaMessage::Fetched { .. },
            ) => {
                for outgoing in self.intercept(traffic()) {
                    match outgoing {
                        Outgoing::Replica(to, message) => self.transmit(to, &message, self.frame(&message)),
                        Outgoing::Client(message) => send(&message),
                    }
                }
            }
            _ => send(message),
        }
    }

    /// Answers a query on the way that it came.
    pub fn answer_along(&self, path: &ReturnPath, message: &ReplicaMessage) {
        match path {
            ReturnPath::Connection(connection) => self.answer(*connection, message),
            ReturnPath::Relay { relay, ticket, query } => {
                let answer = query.sign(message, &self.inner.transport_key);
                self.relay(relay, Relay::Answer { ticket: *ticket, answer });
            }
        }
    }

    /// Sends a relayed query or answer to the replica with this transport key.
    pub fn relay(&self, to: &PublicKey, relay: Relay) {
        if let Some(replica) = self.roster.peer_with(to) {
            self.send(replica, Message::Relay(relay));
        }
    }

    pub fn close(&self, connection: ConnectionId, reason: &str) {
        self.inner.endpoint.close(connection, reason);
    }
}

/// Chooses a message's lane. Votes come first, then batches and requests, then evidence, state and relayed queries.
const fn lane(message: &Message) -> Lane {
    match message {
        Message::PrePrepare { .. } | Message::Body(_) | Message::Committed { .. } | Message::Request(_) => Lane::Bodies,
        Message::State(_) | Message::Evidence(_) | Message::Relay(_) => Lane::Bulk,
        _ => Lane::Votes,
    }
}

/// Returns whether a message belongs to state transfer, which the executor handles.
pub fn is_for_executor(message: &VerifiedMessage) -> bool {
    matches!(message, VerifiedMessage::FetchState(_) | VerifiedMessage::State(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::{
        Blob, Blobs, ClientId, Domain, Epoch, Evidence, PrePrepare, Request, SequenceNumber, Signer, Timestamp, View, sign_request,
    };

    #[test]
    fn r10_a_wish_travels_in_order_with_the_votes() {
        assert_eq!(lane(&Message::Pace(pbft_message::Pace::default())), Lane::Votes);
    }

    #[test]
    fn r19_requests_and_evidence_do_not_use_the_votes_lane() {
        let (key, domain) = (SecretKey::from_seed(&[1; 32]), Domain { cluster: Digest::ZERO, epoch: Epoch(0) });
        let request =
            Request { client: ClientId(key.public()), timestamp: Timestamp(1), operations: Blobs::new(&[vec![0; 1 << 20]]) };
        let request = sign_request(request, &domain, &key);
        let header = PrePrepare { view: View(0), sequence: SequenceNumber(1), digest: Digest::ZERO, replica: ReplicaId(0) };
        let header = Signer::new(ReplicaId(0), domain, key).sign(header).into_inner();
        let evidence = Evidence::InvalidBatch(header, Blob::from(vec![0; 1 << 20]));
        assert_eq!([Message::Request(request), Message::Evidence(evidence)].map(|large| lane(&large)), [Lane::Bodies, Lane::Bulk]);
    }
}
