//! Serving bodies to peers: on request, or as offers if they are large (R24).

use crate::Bandwidth;
use crate::agreement::effects::Action;
use crate::agreement::rejection::Rejection;
use crate::agreement::status::respond::Responder;
use pbft_crypto::Digest;
use pbft_message::{Blob, CommitCertificate, Descriptor, Item, Message, Notice, PrePrepare, ReplicaId, SequenceNumber, Signed};
use std::time::Duration;

/// The bytes of batches that a lagging peer may be fetching: half of what the transport queues for it.
const CATCH_UP_WINDOW_BYTES: usize = 16 << 20;
/// The rate at which a peer may pull, after a burst of one second. A pull is tiny, but its answer takes time to encode (R19).
const MAX_PULL_RATE: Bandwidth = Bandwidth::new(32 << 20);

impl Responder<'_> {
    /// The retransmission of a proposal: only an offer if it is large, because the first copy may be in transit.
    pub fn repeated_proposal(header: &Signed<PrePrepare>, body: Blob) -> Message {
        let descriptor = Descriptor::new(header.digest, body.len());
        if descriptor.is_large() {
            return Message::Notice(Notice::Offer(Item::Proposal(header.view, header.sequence), descriptor));
        }
        Message::PrePrepare { header: header.clone(), body }
    }

    /// A committed batch for a lagging peer. All replicas answer its status, so it fetches a large body from one of them.
    pub fn committed_batch(certificate: CommitCertificate, body: Blob) -> Message {
        if Descriptor::new(certificate.digest, body.len()).is_large() {
            return Message::Certified(certificate);
        }
        Message::Committed { certificate, body }
    }

    /// The first batch that a peer at `executed` is not told of yet, if any. It fetches the bodies of all certificates at once.
    pub fn catch_up_horizon(&self, executed: SequenceNumber) -> Option<SequenceNumber> {
        let mut bytes: usize = 0;
        for certificate in self.ordering.committed_above(executed) {
            if bytes >= CATCH_UP_WINDOW_BYTES {
                return Some(certificate.sequence);
            }
            bytes = bytes.saturating_add(self.bodies.size(&certificate.digest));
        }
        None
    }

    pub fn on_pull(&mut self, from: ReplicaId, item: Item) -> Result<(), Rejection> {
        let answer = match item {
            Item::Request(client, timestamp) => {
                self.requests.get(client, timestamp).map(|request| (request.size(), Message::Request((**request).clone())))
            }
            Item::Proposal(view, sequence) => {
                let header = self.log.slot(sequence).and_then(|slot| slot.accepted());
                header.filter(|header| header.view == view && header.replica == self.context.id()).and_then(|header| {
                    let body = self.bodies.get(&header.digest)?.bytes().clone();
                    Some((body.len(), Message::PrePrepare { header: (**header).clone(), body }))
                })
            }
        };
        let ((bytes, message), peer) = answer.zip(self.peers.get_mut(&from)).ok_or(Rejection::Unsolicited)?;
        let now = self.context.now.monotonic;
        if peer.pulled_until > now.saturating_add(Duration::from_secs(1)) {
            return Err(Rejection::Duplicate);
        }
        peer.pulled_until = peer.pulled_until.max(now).saturating_add(MAX_PULL_RATE.transmission_time(bytes));
        self.output.at_once(Action::Send(from, message));
        Ok(())
    }

    pub fn on_fetch_body(&mut self, from: ReplicaId, digest: Digest) -> Result<(), Rejection> {
        let body = self.bodies.get(&digest).map(|batch| batch.bytes().clone()).ok_or(Rejection::Unsolicited)?;
        self.sender().announce_body(from, Descriptor::new(digest, body.len()));
        self.output.at_once(Action::Send(from, Message::Body(body)));
        Ok(())
    }
}
