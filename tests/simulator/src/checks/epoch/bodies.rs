//! Checks that a replica can serve the body of every batch in its view change, even after its memory has filled (R13, R19, R32).

use super::Checker;
use crate::checks::invariant::Invariant;
use crate::genesis::client_key;
use pbft_crypto::Digest;
use pbft_message::{
    Blob, Blobs, ClientId, Message, NULL_DIGEST, PrePrepare, ReplicaId, Request, Timestamp, ViewChange, batch_digest, codec,
};
use pbft_protocol::Now;
use pbft_protocol::agreement::Replica;
use std::collections::BTreeSet;
use std::time::Duration;

/// Filling more memory than this at each view change would slow the runs.
const MAX_FLOODED_BYTES: usize = 64 << 10;

impl Checker {
    /// Asks copies of a correct replica for each body that it reports.
    pub(super) fn check_served(&mut self, change: &ViewChange, replica: &Replica) {
        let id = change.replica;
        let Some(peer) = self.genesis.replica_ids().find(|peer| *peer != id) else { return };
        let flooded = self.flooded(change, replica);
        let replica = flooded.as_ref().unwrap_or(replica);
        let serves = |digest: Digest| self.deliver(&mut replica.clone(), peer, Message::FetchBody { digest });
        // A replica can request a view and enter it in one step. It then drops the votes that the new view omits (R32).
        let votes = change.votes().filter(|_| !replica.is_active());
        let reported: BTreeSet<Digest> = change.certificates().chain(votes).map(|entry| entry.digest).collect();
        let lacking = reported.into_iter().find(|digest| *digest != NULL_DIGEST && !serves(*digest));
        if let Some(lacking) = lacking {
            self.fail(Invariant::BodiesAreHeld, || {
                format!("replica {id} reports {} in its view change, but does not serve that body", lacking.short())
            });
        }
    }

    /// A copy of the replica after the next primary has filled its log with large proposals, so that it evicts whatever it may.
    /// Liars are primary too rarely to do this while a vote alone keeps a body.
    fn flooded(&self, change: &ViewChange, replica: &Replica) -> Option<Replica> {
        let (limits, primary) = (&self.genesis.parameters, self.genesis.primary(change.view));
        let has_uncertified_vote = change.votes().count() > change.certificates().count();
        if !has_uncertified_vote || primary == change.replica || self.limits.body_bytes > MAX_FLOODED_BYTES {
            return None;
        }
        let (key, operations) = (client_key(0), Blobs::new(&[vec![0; limits.max_request_bytes * 3 / 4]]));
        let request = Request { client: ClientId(key.public()), timestamp: Timestamp(1), operations };
        let requests = vec![self.authenticator.sign_request(request, &key); limits.max_batch_bytes / limits.max_request_bytes];
        let mut copy = replica.clone();
        for offset in 1..=limits.log_window {
            // The batch time makes the bodies differ.
            let body = Blob::from(codec::encode(&(offset, &requests)));
            let (sequence, digest) = (change.low_watermark().plus(offset), batch_digest(&body));
            let header = self.sign(primary.0, PrePrepare { view: change.view, sequence, digest, replica: primary });
            self.deliver(&mut copy, primary, Message::PrePrepare { header, body });
        }
        Some(copy)
    }

    /// Returns whether the replica accepts the message.
    pub(super) fn deliver(&self, replica: &mut Replica, from: ReplicaId, message: Message) -> bool {
        let now = Now { monotonic: Duration::ZERO, wall: 0 };
        self.authenticator.verify_message(from, message).is_ok_and(|message| replica.handle_message(now, from, message).is_ok())
    }
}
