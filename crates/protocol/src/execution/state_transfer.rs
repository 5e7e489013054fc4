//! The fetching side of state transfer (R14): downloads a certified state from several peers and verifies it.

use super::frozen::FrozenState;
use super::installed::{InstalledState, Part, in_memory};
use super::outline::{Outline, Pages};
use super::poison::Poison;
use super::server::LONG_ANSWER;
use super::source::{ChunkSet, Source};
use crate::Bandwidth;
use pbft_chunkmap::Chunk;
use pbft_crypto::Digest;
use pbft_invariant::deduct;
use pbft_message::{ChunkPiece, FetchState, ReplicaId, SequenceNumber, StableCertificate, StatePart, StateReply, Verified};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The maximum number of missing chunks assigned to a peer in one request.
const MAX_CHUNKS_PER_REQUEST: usize = 1024;

/// Fetches the state of a stable certificate (R14). It first fetches the *outline* (the state's summary and chunk digests) and
/// verifies it against the certificate, then each missing chunk, verified against the outline. All peers are asked in parallel,
/// each for its own share of the chunks.
///
/// Drain [`poll`](Self::poll) after [`new`](Self::new), [`retarget`](Self::retarget) and [`handle`](Self::handle), and at the time
/// given by [`poll_timeout`](Self::poll_timeout). Store the chunks that `handle` returns. Call [`finish`](Self::finish) once the
/// transfer [`is_complete`](Self::is_complete). A peer that sent invalid data is asked again only while no other is healthy.
#[derive(Debug)]
pub struct Transfer {
    target: Verified<StableCertificate>,
    peers: BTreeMap<ReplicaId, Source>,
    local: FrozenState,
    /// The position of each local chunk, by digest.
    local_chunks: BTreeMap<Digest, (StatePart, u32)>,
    /// The chunks that the caller has stored, for this target or an earlier one.
    stored: BTreeSet<Digest>,
    outline: Option<Outline>,
    pages: Pages,
    /// The missing chunks that are not assigned to a peer. Each digest appears once.
    missing: ChunkSet,
    /// The number of missing chunks, assigned or not.
    remaining: usize,
    requests_sent: u64,
    wakes_at: Option<Duration>,
}

/// The outcome of [`Transfer::handle`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplyOutcome {
    /// Complete, verified chunks with their digests. The caller must store them until the state is installed.
    pub chunks: Vec<(Digest, Vec<u8>)>,
    /// Set if the reply contradicts the certificate: the peer is Byzantine, or its memory or disk is damaged.
    pub poison: Option<Poison>,
}

impl Transfer {
    /// Starts fetching the target's state from `peers`. Chunks that are in `local`, or whose digests are in `stored`, are not
    /// fetched.
    pub fn new(
        target: Verified<StableCertificate>,
        peers: impl IntoIterator<Item = ReplicaId>,
        local: FrozenState,
        stored: BTreeSet<Digest>,
    ) -> Self {
        let part = |part| (0..).zip(local.leaves(part)).map(move |(index, digest)| (*digest, (part, index)));
        let local_chunks = part(StatePart::Service).chain(part(StatePart::Clients)).collect();
        Self {
            target,
            peers: peers.into_iter().map(|id| (id, Source::default())).collect(),
            local,
            local_chunks,
            stored,
            outline: None,
            pages: Pages::default(),
            missing: ChunkSet::new(),
            remaining: 0,
            requests_sent: 0,
            wakes_at: None,
        }
    }

    /// Sets the bandwidth from which timeouts are computed. The default is [`Bandwidth::LAN`].
    pub fn set_min_bandwidth(&mut self, bandwidth: Bandwidth) {
        self.peers.values_mut().for_each(|peer| peer.bandwidth = bandwidth);
    }

    /// The certificate of the state that is being fetched.
    pub const fn target(&self) -> &Verified<StableCertificate> {
        &self.target
    }

    /// Switches to a newer state and keeps the chunks fetched so far. Does nothing unless the certificate is newer.
    pub fn retarget(&mut self, certificate: Verified<StableCertificate>) {
        if certificate.sequence <= self.target.sequence {
            return;
        }
        self.target = certificate;
        self.outline = None;
        self.pages = Pages::default();
        self.missing.clear();
        self.peers.values_mut().for_each(Source::retarget);
    }

    /// Whether some peer is healthy and fewer than f + 1 report that they have dropped the state. Otherwise a newer target may be
    /// better: the only peer that still offers this one may be Byzantine and deliver it slowly.
    pub fn is_served(&self) -> bool {
        self.has_healthy_peer() && self.peers.values().filter(|peer| peer.dropped_state).count() < self.weak_quorum()
    }

    fn has_healthy_peer(&self) -> bool {
        self.peers.values().any(Source::is_healthy)
    }

    /// f + 1, the number of peers that must include a correct one, given that there are at least 3f peers.
    fn weak_quorum(&self) -> usize {
        (self.peers.len() / 3).saturating_add(1)
    }

    /// The digests of the target's chunks, once its outline has arrived. The caller may then discard all other stored chunks.
    pub fn needed_chunks(&self) -> Option<impl Iterator<Item = Digest>> {
        Some(self.outline.as_ref()?.leaves().map(|(_, digest)| digest))
    }

    /// Whether all chunks have been fetched.
    pub const fn is_complete(&self) -> bool {
        self.outline.is_some() && self.remaining == 0
    }

    /// The next request to send, with its recipient.
    pub fn poll(&mut self, now: Duration) -> Option<(ReplicaId, FetchState)> {
        self.wakes_at = None;
        if self.is_complete() {
            return None;
        }
        self.peers.values_mut().for_each(|peer| peer.expire_avoidance(now));
        for peer in self.peers.values_mut().filter(|peer| peer.is_late(now)) {
            self.missing.extend(peer.fail(now));
        }
        let asked = self.next_peer(now).and_then(|id| self.ask(now, id));
        if asked.is_none() {
            let may_be_asked = self.peers.values().filter(|peer| self.has_work_for(peer, now));
            let waits = self.peers.values().filter_map(Source::deadline).chain(may_be_asked.filter_map(Source::retry_at));
            let waits = waits.chain(self.peers.values().filter_map(Source::hedge_at));
            self.wakes_at = waits.filter(|at| *at > now).min();
        }
        asked
    }

    /// The time at which to poll again if no reply arrives first.
    pub const fn poll_timeout(&self) -> Option<Duration> {
        self.wakes_at
    }

    /// The idle peer to ask next: preferably one that is not avoided, then the one with the fewest failures, then round-robin.
    fn next_peer(&self, now: Duration) -> Option<ReplicaId> {
        let idle = self.peers.iter().filter(|(_, peer)| peer.is_idle(now) && self.has_work_for(peer, now));
        idle.min_by_key(|(_, peer)| (peer.is_avoided(), peer.failures, peer.last_request)).map(|(id, _)| *id)
    }

    /// Whether there is work for this peer. Chunks are requested from all peers. The outline is requested from f + 1
    /// at once, so that a correct one answers promptly and pins the state for as long as it is being fetched.
    fn has_work_for(&self, peer: &Source, now: Duration) -> bool {
        if peer.is_avoided() && self.has_healthy_peer() {
            return false;
        }
        match &self.outline {
            None => self.peers.values().filter(|peer| peer.is_asked_for(self.target.sequence)).count() < self.weak_quorum(),
            Some(_) => peer.unfinished().is_some() || !self.missing.is_empty() || self.stalled_chunk(now).is_some(),
        }
    }

    /// A partial chunk on which every assigned peer has spent too long. An idle peer is asked for it as well and the first complete
    /// copy wins, so a peer cannot stall the transfer by claiming that a chunk is large and sending it slowly.
    fn stalled_chunk(&self, now: Duration) -> Option<((StatePart, u32), Digest)> {
        let is_slow = |peer: &Source| peer.hedge_at().is_some_and(|due| due <= now);
        let mut chunks = self.peers.values().filter_map(Source::unfinished).map(|(position, digest, _)| (position, digest));
        chunks.find(|(position, _)| self.peers.values().filter(|peer| peer.is_fetching(position)).all(is_slow))
    }

    fn ask(&mut self, now: Duration, id: ReplicaId) -> Option<(ReplicaId, FetchState)> {
        let sequence = self.target.sequence;
        if self.missing.is_empty() && self.peers.get(&id)?.unfinished().is_none() {
            self.missing.extend(self.stalled_chunk(now));
        }
        let count = self.missing.len().div_ceil(self.peers.len().max(1)).min(MAX_CHUNKS_PER_REQUEST);
        let peer = self.peers.get_mut(&id)?;
        self.requests_sent = self.requests_sent.saturating_add(1);
        peer.last_request = self.requests_sent;
        if self.outline.is_none() {
            peer.ask(now, sequence, ChunkSet::new());
            let page = self.pages.next_missing().map(|page| FetchState::OutlinePage { sequence, page });
            return Some((id, page.unwrap_or(FetchState::Outline { sequence })));
        }
        let unfinished = peer.unfinished();
        let first = unfinished.map(|(position, ..)| position).or_else(|| self.missing.keys().next().copied());
        let (part, from) = first.unwrap_or((StatePart::Service, 0));
        let positions = self.missing.range((part, from)..=(part, u32::MAX)).take(count);
        let mut share: ChunkSet = positions.map(|(position, digest)| (*position, *digest)).collect();
        self.missing.retain(|position, _| !share.contains_key(position));
        share.extend(unfinished.map(|(position, digest, _)| (position, digest)));
        let indices = share.keys().map(|(_, index)| *index).chain(peer.wants_long_answer.then_some(LONG_ANSWER)).collect();
        let offset = unfinished.map_or(0, |(.., offset)| offset);
        peer.ask(now, sequence, share);
        Some((id, FetchState::Chunks { sequence, part, indices, offset }))
    }

    /// Handles a peer's reply. A reply that matches no pending request is ignored, as it may just be late.
    pub fn handle(&mut self, now: Duration, from: ReplicaId, reply: StateReply) -> ReplyOutcome {
        let mut outcome = ReplyOutcome::default();
        let sequence = sequence_of(&reply);
        let Some(share) = self.peers.get_mut(&from).and_then(|peer| peer.take_request(sequence)) else { return outcome };
        // The reply is obsolete: the target has changed, or other peers were faster.
        if sequence != self.target.sequence || (share.is_empty() && self.outline.is_some()) {
            return outcome;
        }
        // A peer that is itself behind has not dropped the state; it has yet to reach it.
        let is_gone = matches!(reply, StateReply::Gone { newest, .. } if newest > sequence);
        let progress = match reply {
            StateReply::Chunks { part, pieces, .. } => self.take_pieces(now, from, share, (part, pieces), &mut outcome.chunks),
            other => {
                self.missing.extend(share);
                self.take_outline(other)
            }
        };
        let Some(peer) = self.peers.get_mut(&from) else { return outcome };
        peer.dropped_state = is_gone;
        match progress {
            Ok(true) => peer.failures = 0,
            Ok(false) => self.missing.extend(peer.fail(now)),
            Err(poison) => {
                peer.poisoned = true;
                self.missing.extend(peer.fail(now));
                outcome.poison = Some(poison);
            }
        }
        outcome
    }

    /// Verifies and adopts an outline. Returns whether the transfer made progress.
    fn take_outline(&mut self, reply: StateReply) -> Result<bool, Poison> {
        if self.outline.is_some() {
            return Ok(false);
        }
        let outline = match reply {
            StateReply::Outline { state, service, clients } => Some(Outline { state, service, clients }),
            StateReply::OutlinePage(page) => self.pages.add(*page, &self.target)?,
            StateReply::Chunks { .. } | StateReply::Gone { .. } | StateReply::File { .. } => return Ok(false),
        };
        let Some(outline) = outline else { return Ok(true) };
        outline.verify(&self.target)?;
        let mut seen = BTreeSet::new();
        for (position, digest) in outline.leaves() {
            let is_present = self.stored.contains(&digest) || self.local_chunks.contains_key(&digest);
            if !is_present && seen.insert(digest) {
                self.missing.insert(position, digest);
            }
        }
        self.stored = outline.leaves().map(|(_, digest)| digest).filter(|digest| self.stored.contains(digest)).collect();
        self.remaining = self.missing.len();
        self.outline = Some(outline);
        Ok(true)
    }

    /// Accepts the pieces that were requested from the peer and skips all others. Returns whether the transfer made progress.
    fn take_pieces(
        &mut self,
        now: Duration,
        from: ReplicaId,
        mut share: ChunkSet,
        (part, pieces): (StatePart, Vec<ChunkPiece>),
        chunks: &mut Vec<(Digest, Vec<u8>)>,
    ) -> Result<bool, Poison> {
        let Some(peer) = self.peers.get_mut(&from) else { return Ok(false) };
        peer.measure(now, &pieces);
        let mut progress = false;
        let (mut poison, mut whole) = (None, Vec::new());
        for piece in pieces {
            let position = (part, piece.index);
            let next = peer.unfinished().map_or((position, 0), |(position, _, offset)| (position, offset));
            let Some(digest) = share.get(&position).copied().filter(|_| next == (position, piece.offset)) else { continue };
            match peer.take_piece(now, position, digest, &piece) {
                Ok(Some(chunk)) => {
                    share.remove(&position);
                    whole.push(position);
                    deduct(&mut self.remaining, 1);
                    self.stored.insert(digest);
                    chunks.push((digest, chunk));
                    progress = true;
                }
                Ok(None) => progress |= !piece.bytes.is_empty(),
                Err(invalid) => {
                    poison = Some(invalid);
                    break;
                }
            }
        }
        if let Some((position, ..)) = peer.unfinished() {
            share.remove(&position);
        }
        self.missing.append(&mut share);
        for position in whole {
            self.missing.remove(&position);
            self.peers.values_mut().for_each(|peer| peer.cancel(&position));
        }
        poison.map_or(Ok(progress), Err)
    }

    /// Assembles the state once the transfer is complete. `read` loads a stored chunk by its digest. If a stored or local chunk
    /// turns out to be lost or damaged, this returns `None` and the chunk is fetched again.
    pub fn finish<E>(&mut self, mut read: impl FnMut(&Digest) -> Result<Option<Vec<u8>>, E>) -> Result<Option<InstalledState>, E> {
        self.finish_stored(|digest| Ok(read(digest)?.map(in_memory)))
    }

    /// Like [`finish`](Self::finish), but leaves the chunks that are on disk there.
    pub fn finish_stored<E>(
        &mut self,
        mut read: impl FnMut(&Digest) -> Result<Option<Chunk>, E>,
    ) -> Result<Option<InstalledState>, E> {
        let Some(outline) = self.outline.as_ref().filter(|_| self.remaining == 0) else { return Ok(None) };
        let (mut service, mut clients) = (Vec::new(), Vec::new());
        for (position, digest) in outline.leaves() {
            let local = self.local_chunks.get(&digest).map(|(part, index)| self.local.snapshot(*part).handle(*index));
            let is_local = local.is_some();
            let chunk = if is_local { local } else { read(&digest)? };
            // Verify again: disk or memory may have corrupted the chunk, or the service may have failed to report a change to it.
            match chunk.filter(|chunk| chunk.digest() == digest) {
                Some(chunk) if position.0 == StatePart::Service => service.push(chunk),
                Some(chunk) => clients.push(chunk),
                None if is_local => {
                    self.local_chunks.remove(&digest);
                    self.missing.insert(position, digest);
                }
                None if self.stored.remove(&digest) => _ = self.missing.insert(position, digest),
                None => {}
            }
        }
        self.remaining = self.missing.len();
        if self.remaining > 0 {
            return Ok(None);
        }
        let Some(Outline { state, service: service_leaves, clients: clients_leaves }) = self.outline.take() else {
            return Ok(None);
        };
        let service = Part { chunks: service, leaves: service_leaves };
        let clients = Part { chunks: clients, leaves: clients_leaves };
        Ok(Some(InstalledState { certificate: self.target.clone(), state, service, clients }))
    }
}

const fn sequence_of(reply: &StateReply) -> SequenceNumber {
    match reply {
        StateReply::Gone { sequence, .. } | StateReply::Chunks { sequence, .. } => *sequence,
        StateReply::Outline { state, .. } => state.sequence,
        StateReply::OutlinePage(page) => page.state.sequence,
        StateReply::File { .. } => SequenceNumber::GENESIS,
    }
}
