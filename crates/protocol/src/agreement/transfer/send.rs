//! The sending side: announces large bodies, offers them instead of repeating them, and answers pulls (R24).

use super::OFFERED_REQUEST_BYTES;
use crate::Bandwidth;
use crate::agreement::effects::Action;
use crate::agreement::ordering::state::Committed;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use pbft_message::{
    Blob, CommitCertificate, Descriptor, Item, Message, Notice, PrePrepare, ReplicaId, Request, SequenceNumber, Signed,
    TRANSFER_VERSION,
};
use std::time::Duration;

/// The bytes of batches that a lagging peer may be fetching: half of what the transport queues for it.
const CATCH_UP_WINDOW_BYTES: usize = 16 << 20;

/// The rate at which a peer may pull, after a burst of one second. A pull is tiny, but its answer takes time to encode (R19).
const MAX_PULL_RATE: Bandwidth = Bandwidth::new(32 << 20);

impl Replica {
    /// Reports the highest wire version that `peer` speaks. Until then it is assumed to be 1, and the peer is sent whole bodies.
    pub fn handle_peer_version(&mut self, peer: ReplicaId, version: u16) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.takes_notices = version >= TRANSFER_VERSION;
        }
    }

    fn takes_notices(&self, peer: ReplicaId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.takes_notices)
    }

    pub(super) fn notify(&mut self, to: ReplicaId, notice: Notice) {
        if self.takes_notices(to) {
            self.output.at_once(Action::Send(to, Message::Notice(notice)));
        }
    }

    fn is_offered(&self, to: ReplicaId, request: &Signed<Request>) -> bool {
        request.size() >= OFFERED_REQUEST_BYTES && self.takes_notices(to)
    }

    /// Relays a request to one replica, as an offer unless it is small.
    pub(crate) fn relay_to(&mut self, to: ReplicaId, request: Signed<Request>) {
        if self.is_offered(to, &request) {
            return self
                .notify(to, Notice::Offer(Item::Request(request.client, request.timestamp), Descriptor::of_request(&request)));
        }
        self.output.at_once(Action::Send(to, Message::Request(request)));
    }

    /// Relays a request to all replicas. Backups would pull an offered request although its proposal is about to bring it, so
    /// they get the offer only once the primary is slow.
    pub(crate) fn relay_to_all(&mut self, request: Signed<Request>) {
        if !self.peers.keys().any(|peer| self.is_offered(*peer, &request)) {
            return self.output.at_once(Action::Broadcast(Message::Request(request)));
        }
        let is_due = |peer: &ReplicaId| !self.active || *peer == self.primary() || !self.is_offered(*peer, &request);
        let recipients: Vec<ReplicaId> = self.peers.keys().copied().filter(is_due).collect();
        recipients.into_iter().for_each(|peer| self.relay_to(peer, request.clone()));
    }

    /// Offers a request to the other backups if the primary will be late in half a timeout, so as not to suspect it alone (R2).
    pub(crate) fn offer_to_backups_if_late(&mut self, request: &Signed<Request>) {
        let soon = self.now.monotonic.saturating_add(self.timeout().checked_div(2).unwrap_or_default());
        if self.request_deadline().is_some_and(|deadline| deadline <= soon) {
            self.offer_to_backups(request);
        }
    }

    /// Offers a request to the backups that [`relay_to_all`](Self::relay_to_all) left out.
    pub(crate) fn offer_to_backups(&mut self, request: &Signed<Request>) {
        let is_due = |peer: &ReplicaId| *peer != self.primary() && self.is_offered(*peer, request);
        let recipients: Vec<ReplicaId> = self.peers.keys().copied().filter(is_due).collect();
        recipients.into_iter().for_each(|peer| self.relay_to(peer, request.clone()));
    }

    /// Announces a large proposal on the lane of the votes, so that backups wait for it instead of fetching it.
    pub(crate) fn announce_proposal(&mut self, header: &PrePrepare, body: &Blob) {
        let body = Descriptor::new(header.digest, body.len());
        if body.is_large() {
            let peers: Vec<ReplicaId> = self.peers.keys().copied().collect();
            peers.into_iter().for_each(|peer| self.notify(peer, Notice::Proposing(header.view, header.sequence, body)));
        }
    }

    /// Announces a fetched body if it is large, so that the peer asks nobody else.
    pub(crate) fn announce_body(&mut self, to: ReplicaId, body: Descriptor) {
        if body.is_large() {
            self.notify(to, Notice::Sending(body));
        }
    }

    /// The retransmission of a proposal: only an offer if it is large, because the first copy may be in transit.
    pub(crate) fn repeated_proposal(&self, to: ReplicaId, header: &Signed<PrePrepare>, body: Blob) -> Message {
        let descriptor = Descriptor::new(header.digest, body.len());
        if descriptor.is_large() && self.takes_notices(to) {
            return Message::Notice(Notice::Offer(Item::Proposal(header.view, header.sequence), descriptor));
        }
        Message::PrePrepare { header: header.clone(), body }
    }

    /// A committed batch for a lagging peer. All replicas answer its status, so it fetches a large body from one of them.
    pub(crate) fn committed_batch(&self, to: ReplicaId, certificate: CommitCertificate, body: Blob) -> Message {
        if Descriptor::new(certificate.digest, body.len()).is_large() && self.takes_notices(to) {
            return Message::Certified(certificate);
        }
        Message::Committed { certificate, body }
    }

    /// The first batch that a peer at `executed` is not told of yet, if any. It fetches the bodies of all certificates at once.
    pub(crate) fn catch_up_horizon(&self, peer: ReplicaId, executed: SequenceNumber) -> Option<SequenceNumber> {
        let mut bytes: usize = 0;
        let is_beyond = |(_, committed): &(SequenceNumber, &Committed)| {
            let is_full = bytes >= CATCH_UP_WINDOW_BYTES;
            bytes = bytes.saturating_add(self.bodies.size(&committed.certificate.digest));
            is_full
        };
        self.takes_notices(peer).then(|| self.ordering.committed_above(executed).find(is_beyond))?.map(|(sequence, _)| sequence)
    }

    pub(super) fn on_pull(&mut self, from: ReplicaId, item: Item) -> Result<(), Rejection> {
        let answer = match item {
            Item::Request(client, timestamp) => {
                self.requests.get(client, timestamp).map(|request| (request.size(), Message::Request((**request).clone())))
            }
            Item::Proposal(view, sequence) => {
                let header = self.log.slot(sequence).and_then(|slot| slot.accepted());
                header.filter(|header| header.view == view && header.replica == self.id()).and_then(|header| {
                    let body = self.bodies.get(&header.digest)?.bytes().clone();
                    Some((body.len(), Message::PrePrepare { header: (**header).clone(), body }))
                })
            }
        };
        let ((bytes, message), peer) = answer.zip(self.peers.get_mut(&from)).ok_or(Rejection::Unsolicited)?;
        let now = self.now.monotonic;
        if peer.pulled_until > now.saturating_add(Duration::from_secs(1)) {
            return Err(Rejection::Duplicate);
        }
        peer.pulled_until = peer.pulled_until.max(now).saturating_add(MAX_PULL_RATE.transmission_time(bytes));
        self.output.at_once(Action::Send(from, message));
        Ok(())
    }
}
