//! The sending side: announces large bodies, and offers requests instead of repeating them (R24).

use crate::agreement::context::{Context, OFFERED_REQUEST_BYTES};
use crate::agreement::effects::{Action, Output};
use crate::agreement::status::peer::Peers;
use pbft_message::{Descriptor, Item, Message, Notice, ReplicaId, Request, SequenceNumber, Signed};

/// Sends notices and requests to the peers.
pub(crate) struct Sender<'a> {
    pub context: &'a Context,
    pub peers: &'a Peers,
    pub output: &'a mut Output,
}

impl Sender<'_> {
    pub fn notify(&mut self, to: ReplicaId, notice: Notice) {
        self.output.at_once(Action::Send(to, Message::Notice(notice)));
    }

    /// Relays a request to one replica, as an offer unless it is small.
    pub fn relay_to(&mut self, to: ReplicaId, request: Signed<Request>) {
        if is_offered(&request) {
            return self
                .notify(to, Notice::Offer(Item::Request(request.client, request.timestamp), Descriptor::of_request(&request)));
        }
        self.output.at_once(Action::Send(to, Message::Request(request)));
    }

    /// Relays a request to all replicas. Backups would pull an offered request although its proposal is about to bring it, so
    /// they get the offer only once the primary is slow.
    pub fn relay_to_all(&mut self, request: Signed<Request>) {
        if !is_offered(&request) {
            return self.output.at_once(Action::Broadcast(Message::Request(request)));
        }
        let is_due = |peer: &ReplicaId| !self.context.is_active() || *peer == self.context.primary();
        let recipients: Vec<ReplicaId> = self.peers.keys().copied().filter(is_due).collect();
        recipients.into_iter().for_each(|peer| self.relay_to(peer, request.clone()));
    }

    /// Offers a request to the backups that [`relay_to_all`](Self::relay_to_all) left out.
    pub fn offer_to_backups(&mut self, request: &Signed<Request>) {
        let is_due = |peer: &ReplicaId| *peer != self.context.primary() && is_offered(request);
        let recipients: Vec<ReplicaId> = self.peers.keys().copied().filter(is_due).collect();
        recipients.into_iter().for_each(|peer| self.relay_to(peer, request.clone()));
    }

    /// Announces a large proposal on the lane of the votes, so that backups wait for it instead of fetching it.
    pub fn announce_proposal(&mut self, sequence: SequenceNumber, body: Descriptor) {
        if body.is_large() {
            let peers: Vec<ReplicaId> = self.peers.keys().copied().collect();
            peers.into_iter().for_each(|peer| self.notify(peer, Notice::Proposing(self.context.view(), sequence, body)));
        }
    }

    /// Announces a fetched body if it is large, so that the peer asks nobody else.
    pub fn announce_body(&mut self, to: ReplicaId, body: Descriptor) {
        if body.is_large() {
            self.notify(to, Notice::Sending(body));
        }
    }
}

fn is_offered(request: &Signed<Request>) -> bool {
    request.size() >= OFFERED_REQUEST_BYTES
}
