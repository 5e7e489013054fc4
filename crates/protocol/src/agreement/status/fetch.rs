//! Fetching missing batch bodies from peers by digest.

use crate::agreement::bodies::Wanted;
use crate::agreement::effects::Action;
use crate::agreement::timers::Timer;
use crate::agreement::transfer::receive::Downloader;
use pbft_crypto::Digest;
use pbft_message::{Message, ReplicaId, SequenceNumber};

/// Maximum bodies requested each time the fetch timer expires.
const MAX_FETCHES: usize = 64;

impl Downloader<'_> {
    /// Starts fetching a missing body, from one peer after another.
    pub fn request_body(&mut self, sequence: SequenceNumber, digest: Digest) {
        if let Some(wanted) = self.bodies.wanted.get_mut(&digest) {
            wanted.sequence = wanted.sequence.min(sequence);
            return;
        }
        self.bodies.wanted.insert(digest, Wanted { sequence, attempts: 0 });
        self.fetch(digest);
        self.timers.set_if_idle(Timer::Fetch, self.context.now.monotonic.saturating_add(self.context.config.timing.fetch));
    }

    fn fetch(&mut self, digest: Digest) {
        if self.is_in_transit(&digest) {
            return;
        }
        let Some(Wanted { attempts: attempt, sequence, .. }) = self.bodies.wanted.get_mut(&digest) else { return };
        let others: Vec<ReplicaId> = self.peers.keys().copied().collect();
        // Different replicas, and consecutive batches, begin with different peers, so that all links carry a share.
        let first = sequence.0.wrapping_add(self.context.id().0.into());
        let turn = usize::try_from(first.wrapping_add((*attempt).into())).unwrap_or(0);
        *attempt = attempt.wrapping_add(1);
        if let Some(peer) = turn.checked_rem(others.len()).and_then(|index| others.get(index))
            && !self.is_sent_by(*peer, &digest)
            && !self.is_fully_booked(*peer)
        {
            self.output.at_once(Action::Send(*peer, Message::FetchBody { digest }));
        }
    }

    pub fn on_fetch_timeout(&mut self) {
        let mut wanted: Vec<(Wanted, Digest)> = self.bodies.wanted.iter().map(|(digest, body)| (*body, *digest)).collect();
        if wanted.is_empty() {
            return;
        }
        wanted.retain(|(_, digest)| !self.is_in_transit(digest));
        // Fewest attempts first: a faulty replica can cite many bodies that do not exist.
        wanted.sort_by_key(|(body, _)| (body.attempts, body.sequence));
        wanted.truncate(MAX_FETCHES);
        // A peer sends the bodies as they were requested, and none is of use before the lower ones have arrived.
        wanted.sort_by_key(|(body, _)| body.sequence);
        for (_, digest) in wanted {
            for _ in 0..self.missing_senders(&digest) {
                self.fetch(digest);
            }
        }
        self.timers.set(Timer::Fetch, self.context.now.monotonic.saturating_add(self.context.config.timing.fetch));
    }
}
