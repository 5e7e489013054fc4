//! Fetching missing batch bodies from peers by digest, and serving them.

use crate::agreement::effects::Action;
use crate::agreement::rejection::Rejection;
use crate::agreement::replica::Replica;
use crate::agreement::timers::Timer;
use pbft_crypto::Digest;
use pbft_message::{Descriptor, Evidence, Message, Proposal, ReplicaId};

/// Maximum bodies requested each time the fetch timer expires.
const MAX_FETCHES: usize = 64;

impl Replica {
    /// Starts fetching a missing body, from one peer after another.
    pub(crate) fn request_body(&mut self, digest: Digest) {
        if self.bodies.wanted.contains_key(&digest) {
            return;
        }
        self.bodies.wanted.insert(digest, 0);
        self.fetch(digest);
        self.timers.set_if_idle(Timer::Fetch, self.now.monotonic.saturating_add(self.config.timing.fetch));
    }

    fn fetch(&mut self, digest: Digest) {
        if self.is_in_transit(&digest) {
            return;
        }
        let Some(attempt) = self.bodies.wanted.get_mut(&digest) else { return };
        let others: Vec<ReplicaId> = self.peers.keys().copied().collect();
        // Different replicas begin with different peers.
        let turn = usize::try_from(attempt.wrapping_add(self.signer.replica().0)).unwrap_or(0);
        *attempt = attempt.wrapping_add(1);
        if let Some(peer) = turn.checked_rem(others.len()).and_then(|index| others.get(index)) {
            self.output.at_once(Action::Send(*peer, Message::FetchBody { digest }));
        }
    }

    pub(crate) fn on_fetch_timeout(&mut self) {
        // Fewest attempts first: a faulty replica can cite many bodies that do not exist.
        let mut wanted: Vec<(u32, Digest)> = self.bodies.wanted.iter().map(|(digest, attempts)| (*attempts, *digest)).collect();
        if wanted.is_empty() {
            return;
        }
        wanted.retain(|(_, digest)| !self.is_in_transit(digest));
        wanted.sort_unstable();
        for (_, digest) in wanted.into_iter().take(MAX_FETCHES) {
            self.fetch(digest);
        }
        self.timers.set(Timer::Fetch, self.now.monotonic.saturating_add(self.config.timing.fetch));
    }

    pub(crate) fn on_fetch_body(&mut self, from: ReplicaId, digest: Digest) -> Result<(), Rejection> {
        let body = self.bodies.get(&digest).map(|batch| batch.bytes().clone()).ok_or(Rejection::Unsolicited)?;
        self.announce_body(from, Descriptor::new(digest, body.len()));
        self.output.at_once(Action::Send(from, Message::Body(body)));
        Ok(())
    }

    pub(crate) fn on_body(&mut self, body: Proposal) -> Result<(), Rejection> {
        let digest = body.digest();
        if !self.bodies.wanted.contains_key(&digest) {
            return Err(Rejection::Unsolicited);
        }
        match body {
            Proposal::Null => Err(Rejection::Unsolicited),
            Proposal::Valid(batch) => {
                let next = self.ordering.executed_or_fetching().next();
                let proposed = self.log.slot(next).and_then(|slot| slot.header.as_ref()).map(|header| header.signed.digest);
                let is_next = self.ordering.committed_digest(next).or(proposed) == Some(digest);
                self.store_body(batch, is_next)?;
                self.body_arrived(digest);
                Ok(())
            }
            Proposal::Invalid(invalid) => {
                let proposed = self.log.slots().filter_map(|(_, slot)| slot.header.as_ref());
                let header = proposed.map(|header| &header.signed).find(|header| header.digest == digest).cloned();
                if let Some(header) = header {
                    self.accuse(Evidence::InvalidBatch(header.into_inner(), invalid.body().clone()));
                }
                Err(Rejection::InvalidBatch)
            }
        }
    }
}
