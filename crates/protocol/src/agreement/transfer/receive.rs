//! The receiving side: pulls each offered body from as few peers as possible, and cancels those that are no longer needed (R24).

use super::downloads::{Download, Downloads};
use super::send::Sender;
use crate::agreement::bodies::Bodies;
use crate::agreement::context::Context;
use crate::agreement::effects::Output;
use crate::agreement::ordering::times::StepTimes;
use crate::agreement::rejection::Rejection;
use crate::agreement::requests::pool::RequestPool;
use crate::agreement::rules::execute::Ordering;
use crate::agreement::rules::log::Log;
use crate::agreement::rules::view_change::ViewChanges;
use crate::agreement::status::peer::Peers;
use crate::agreement::timers::{Timers, fraction};
use pbft_crypto::Digest;
use pbft_message::{Descriptor, Item, Notice, ReplicaId, SequenceNumber, View};

/// The most that a peer may promise to send, in full batches. Its queue holds four, and silently drops what it has announced beyond.
const PROMISED_BATCHES: usize = 3;

/// Obtains missing bodies and offered requests from peers.
pub(crate) struct Downloader<'a> {
    pub context: &'a Context,
    pub log: &'a Log,
    pub ordering: &'a Ordering,
    pub times: &'a StepTimes,
    pub requests: &'a RequestPool,
    pub view_changes: &'a ViewChanges,
    pub bodies: &'a mut Bodies,
    pub peers: &'a mut Peers,
    pub timers: &'a mut Timers,
    pub output: &'a mut Output,
}

impl Downloader<'_> {
    pub fn on_proposing(
        &mut self,
        from: ReplicaId,
        view: View,
        sequence: SequenceNumber,
        body: Descriptor,
    ) -> Result<(), Rejection> {
        let item = Item::Proposal(view, sequence);
        self.check_notice(from, Some(item), body)?;
        self.expect(from, Some(item), body)
    }

    pub fn on_offer(&mut self, from: ReplicaId, item: Item, body: Descriptor) -> Result<(), Rejection> {
        self.check_notice(from, Some(item), body)?;
        // Compare item and size too. A peer could gain time by claiming a larger size, or an item that will become obsolete.
        let is_same = |other: &Download| other.item.map_or(matches!(item, Item::Proposal(..)), |other| other == item);
        let promised = self.trusted().filter_map(|(_, downloads)| downloads.get(Some(item), body));
        let senders = promised.filter(|other| other.body == body && is_same(other)).count();
        // A small request comes from f + 1 peers, so that a faulty one cannot make the primary look slow (R18).
        let enough = match item {
            _ if !body.is_large() => self.context.members().weak_quorum(),
            Item::Request(..) => 1,
            Item::Proposal(..) => self.senders_of(&body.digest),
        };
        if senders >= enough {
            return Err(Rejection::Duplicate);
        }
        self.cancel_higher_request(from, item, body)?;
        self.expect(from, Some(item), body)?;
        self.sender().notify(from, Notice::Pull(item));
        Ok(())
    }

    /// Limits a peer to one large request per client, the lowest. Backups time that one (R10), so it must not queue behind the
    /// client's others. Fails if the offer is not lower than the request in transit.
    fn cancel_higher_request(&mut self, from: ReplicaId, item: Item, body: Descriptor) -> Result<(), Rejection> {
        let Item::Request(client, timestamp) = item else { return Ok(()) };
        let Some(peer) = self.peers.get_mut(&from).filter(|_| body.is_large()) else { return Ok(()) };
        let Some(earlier @ Download { item: Some(Item::Request(_, at)), .. }) = peer.downloads.get(Some(item), body) else {
            return Ok(());
        };
        if !self.requests.is_new(client, at) {
            peer.downloads.remove(&earlier);
        } else if at <= timestamp {
            return Err(Rejection::Duplicate);
        } else {
            // This counts as a missed deadline, or a peer could renew its deadline by alternating.
            peer.downloads.miss(&earlier, self.context.now.monotonic);
        }
        self.sender().notify(from, Notice::Cancel(earlier.body.digest));
        Ok(())
    }

    pub fn on_sending(&mut self, from: ReplicaId, body: Descriptor) -> Result<(), Rejection> {
        self.check_notice(from, None, body)?;
        let others = self.promised_batch(&body.digest).filter(|(sender, other)| *sender != from && other.body == body);
        let is_promised = self.peers.get(&from).is_some_and(|peer| peer.downloads.batch(&body.digest).is_some());
        if others.count() >= self.senders_of(&body.digest) || (!is_promised && self.is_fully_booked(from)) {
            self.sender().notify(from, Notice::Cancel(body.digest));
            return Err(Rejection::Duplicate);
        }
        self.expect(from, None, body)
    }

    /// Checks that the sender may have the body, and that this replica needs it.
    fn check_notice(&self, from: ReplicaId, item: Option<Item>, body: Descriptor) -> Result<(), Rejection> {
        let parameters = &self.context.parameters();
        let max_bytes = match item {
            Some(Item::Proposal(view, _)) if from != self.context.members().primary(view) => return Err(Rejection::NotPrimary),
            Some(Item::Request(..)) => parameters.max_request_bytes,
            Some(Item::Proposal(..)) | None => parameters.max_batch_bytes,
        };
        if body.bytes() <= max_bytes && self.needs(item, &body.digest) { Ok(()) } else { Err(Rejection::Unsolicited) }
    }

    fn needs(&self, item: Option<Item>, digest: &Digest) -> bool {
        match item {
            Some(Item::Request(client, timestamp)) => self.requests.is_new(client, timestamp),
            Some(Item::Proposal(view, sequence)) => {
                let is_open = view == self.context.view() && sequence > self.ordering.frontier && self.log.contains(sequence);
                is_open && self.proposed_digest(sequence).is_none_or(|proposed| !self.bodies.holds(&proposed))
            }
            None => self.bodies.wanted.contains_key(digest),
        }
    }

    /// The digest of the current view's proposal for `sequence`, if its header is known.
    fn proposed_digest(&self, sequence: SequenceNumber) -> Option<Digest> {
        let header = &self.log.slot(sequence)?.header.as_ref()?.signed;
        (header.view == self.context.view()).then_some(header.digest)
    }

    /// Starts waiting for a body. A batch may queue behind the others from that peer. A request gets no such allowance, because
    /// the backups' timers have none (R10).
    fn expect(&mut self, from: ReplicaId, item: Option<Item>, body: Descriptor) -> Result<(), Rejection> {
        let sender = if matches!(item, Some(Item::Request(..))) { None } else { self.peers.get(&from) };
        let queued = sender.into_iter().flat_map(|peer| peer.downloads.iter());
        let ahead = queued.filter(|other| self.needs(other.item, &other.body.digest));
        let allowed = self.context.delivery_time(ahead.fold(body.bytes(), |sum, other| sum.saturating_add(other.body.bytes())));
        let download = Download { body, item, began: self.context.now.monotonic, allowed };
        self.peers.get_mut(&from).is_some_and(|peer| peer.downloads.insert(download)).then_some(()).ok_or(Rejection::Duplicate)
    }

    /// The downloads from the peers that have kept their deadlines.
    fn trusted(&self) -> impl Iterator<Item = (ReplicaId, &Downloads)> {
        let all = self.peers.iter().map(|(id, peer)| (*id, &peer.downloads));
        all.filter(|(_, downloads)| downloads.is_trusted(self.context.now.monotonic))
    }

    /// The downloads that are known to bring the batch with this digest. Any other item could become obsolete before its
    /// deadline, and a faulty peer could then promise the batch again, for ever.
    fn promised_batch(&self, digest: &Digest) -> impl Iterator<Item = (ReplicaId, Download)> {
        let promised = self.trusted().filter_map(|(id, downloads)| Some((id, downloads.batch(digest)?)));
        promised.filter(move |(_, download)| match download.item {
            Some(Item::Proposal(_, at)) => self.ordering.committed_digest(at).or_else(|| self.proposed_digest(at)) == Some(*digest),
            Some(Item::Request(..)) => false,
            None => true,
        })
    }

    /// The number of peers that may send a batch at a time. A faulty peer could send one as slowly as it may, so a batch for which a
    /// view change or execution waits comes from f + 1.
    fn senders_of(&self, digest: &Digest) -> usize {
        let awaits_reproposals = self.ordering.frontier.max(self.log.low()) < self.view_changes.reproposed_through();
        let builds_new_view = !self.context.is_active() && self.context.is_primary();
        let is_urgent = builds_new_view || awaits_reproposals || self.is_blocking_execution(digest);
        if is_urgent { self.context.members().weak_quorum() } else { 1 }
    }

    /// Whether this is the next batch to execute, and was committed half a timeout ago. A proposal in transit does not count: a
    /// slow link would otherwise have to carry each batch twice.
    fn is_blocking_execution(&self, digest: &Digest) -> bool {
        let next = self.ordering.frontier.next();
        if self.ordering.committed_digest(next) != Some(*digest) {
            return false;
        }
        let overdue_at = self.times.committed_at(next).saturating_add(fraction(self.context.timeout(), 2));
        let is_overdue = self.context.now.monotonic >= overdue_at;
        is_overdue && self.promised_batch(digest).all(|(_, download)| download.item.is_none())
    }

    /// Whether a peer has promised so much that another full batch might not fit into its queue.
    pub fn is_fully_booked(&self, peer: ReplicaId) -> bool {
        let downloads = self.peers.get(&peer).into_iter().flat_map(|peer| peer.downloads.iter());
        let needed = downloads.filter(|download| self.needs(download.item, &download.body.digest));
        let promised = needed.fold(0, |sum: usize, download| sum.saturating_add(download.body.bytes()));
        let full_batch = self.context.parameters().max_batch_bytes;
        promised.saturating_add(full_batch) > full_batch.saturating_mul(PROMISED_BATCHES)
    }

    pub fn is_sent_by(&self, peer: ReplicaId, digest: &Digest) -> bool {
        self.promised_batch(digest).any(|(sender, _)| sender == peer)
    }

    /// Whether enough peers are sending this batch, and can still do so in time.
    pub fn is_in_transit(&self, digest: &Digest) -> bool {
        self.missing_senders(digest) == 0
    }

    /// The number of further peers to ask for this batch.
    pub fn missing_senders(&self, digest: &Digest) -> usize {
        self.senders_of(digest).saturating_sub(self.promised_batch(digest).count())
    }

    /// Runs once per status period: cancels the downloads that are no longer needed, and gives up on those that are overdue.
    pub fn review_downloads(&mut self) {
        let all = self.peers.iter().flat_map(|(id, peer)| peer.downloads.iter().map(|download| (*id, *download)));
        let obsolete: Vec<(ReplicaId, Download)> = all.filter(|(_, one)| !self.needs(one.item, &one.body.digest)).collect();
        for (id, download @ Download { body, .. }) in obsolete {
            self.peers.entry(id).and_modify(|peer| peer.downloads.remove(&download));
            if body.is_large() {
                self.sender().notify(id, Notice::Cancel(body.digest));
            }
        }
        self.peers.values_mut().for_each(|peer| peer.downloads.expire(self.context.now.monotonic));
    }

    fn sender(&mut self) -> Sender<'_> {
        let Self { context, peers, output, .. } = self;
        Sender { context, peers, output }
    }
}
