//! The bodies that a replica expects from one peer.

use pbft_crypto::Digest;
use pbft_message::{Descriptor, Item};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum bodies expected from one peer. Further offers are ignored until the peer repeats them.
const MAX_DOWNLOADS: usize = 256;

/// A peer that misses a deadline is distrusted for this many times the time that it was allowed.
const DISTRUST_FACTOR: u32 = 16;

/// The bodies that one peer has announced, or that were pulled from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Downloads {
    expected: BTreeMap<Digest, Download>,
    /// Until this time, a body expected from this peer is requested from others too.
    distrusted_until: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Download {
    pub body: Descriptor,
    /// The item that the body belongs to, or `None` if it was fetched by its digest.
    pub item: Option<Item>,
    pub began: Duration,
    pub allowed: Duration,
}

impl Downloads {
    /// Expects a body, unless it is expected already or too many are. A peer thus cannot extend a deadline.
    pub(super) fn insert(&mut self, download: Download) -> bool {
        let is_new = self.expected.len() < MAX_DOWNLOADS && !self.expected.contains_key(&download.body.digest);
        if is_new {
            self.expected.insert(download.body.digest, download);
        }
        is_new
    }

    /// The download of the body with this digest, if the peer is trusted to deliver it.
    pub(super) fn promised(&self, digest: &Digest, now: Duration) -> Option<Download> {
        self.expected.get(digest).filter(|_| self.distrusted_until <= now).copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Download> {
        self.expected.values()
    }

    pub(super) fn remove(&mut self, digest: &Digest) {
        self.expected.remove(digest);
    }

    /// Gives up on a body in favour of another. This counts as missing its deadline, or a peer could renew it by alternating.
    pub(super) fn displace(&mut self, digest: &Digest, now: Duration) {
        self.give_up(now, |download| download.body.digest == *digest);
    }

    /// Gives up on the bodies that are overdue.
    pub(super) fn expire(&mut self, now: Duration) {
        self.give_up(now, |download| download.began.saturating_add(download.allowed) <= now);
    }

    /// Gives up on all bodies, which were lost with a connection. This counts as missing their deadlines, or a peer could renew
    /// them by reconnecting.
    pub fn lose_all(&mut self, now: Duration) {
        self.give_up(now, |_| true);
    }

    fn give_up(&mut self, now: Duration, is_missed: impl Fn(&Download) -> bool) {
        for (_, missed) in self.expected.extract_if(.., |_, download| is_missed(download)) {
            self.distrusted_until = self.distrusted_until.max(now.saturating_add(missed.allowed.saturating_mul(DISTRUST_FACTOR)));
        }
    }
}
