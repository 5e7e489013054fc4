//! The bodies that a replica expects from one peer.

use pbft_crypto::Digest;
use pbft_message::{ClientId, Descriptor, Item};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most batches, and separately small requests, that are expected from one peer.
const MAX_DOWNLOADS: usize = 256;

/// A peer that misses a deadline is distrusted for this many times the time that it was allowed.
const DISTRUST_FACTOR: u32 = 16;

/// The bodies that one peer has announced, or that were pulled from it. Each kind has its own table, so that none can crowd out
/// another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Downloads {
    batches: BTreeMap<Digest, Download>,
    small_requests: BTreeMap<Digest, Download>,
    /// A peer sends one large request of each client at a time.
    large_requests: BTreeMap<ClientId, Download>,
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
    /// Expects a body, and returns whether to get it. One that is expected already keeps its deadline, so a peer cannot extend it.
    pub(super) fn insert(&mut self, download: Download) -> bool {
        if self.get(download.item, download.body).is_some() {
            return false;
        }
        match download.item {
            Some(Item::Request(client, _)) if download.body.is_large() => self.large_requests.insert(client, download),
            // The entry would only prevent a second copy. Ignoring the offer would let some clients keep the requests of others
            // from the primary, which the backups would then replace (R18).
            Some(Item::Request(..)) if self.small_requests.len() >= MAX_DOWNLOADS => return true,
            Some(Item::Request(..)) => self.small_requests.insert(download.body.digest, download),
            _ if self.batches.len() >= MAX_DOWNLOADS => return false,
            _ => self.batches.insert(download.body.digest, download),
        };
        true
    }

    /// The entry that occupies the place of this body.
    pub(super) fn get(&self, item: Option<Item>, body: Descriptor) -> Option<Download> {
        match item {
            Some(Item::Request(client, _)) if body.is_large() => self.large_requests.get(&client).copied(),
            Some(Item::Request(..)) => self.small_requests.get(&body.digest).copied(),
            _ => self.batch(&body.digest),
        }
    }

    pub(super) fn batch(&self, digest: &Digest) -> Option<Download> {
        self.batches.get(digest).copied()
    }

    pub(super) fn is_trusted(&self, now: Duration) -> bool {
        self.distrusted_until <= now
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Download> {
        self.batches.values().chain(self.small_requests.values()).chain(self.large_requests.values())
    }

    pub(super) fn remove(&mut self, download: &Download) {
        match download.item {
            Some(Item::Request(client, _)) if download.body.is_large() => self.large_requests.remove(&client),
            Some(Item::Request(..)) => self.small_requests.remove(&download.body.digest),
            _ => self.batches.remove(&download.body.digest),
        };
    }

    /// Gives up on a body, and distrusts the peer for it.
    pub(super) fn miss(&mut self, download: &Download, now: Duration) {
        self.remove(download);
        self.distrusted_until = self.distrusted_until.max(now.saturating_add(download.allowed.saturating_mul(DISTRUST_FACTOR)));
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
        let missed: Vec<Download> = self.iter().copied().filter(is_missed).collect();
        for download in &missed {
            self.miss(download, now);
        }
    }
}
