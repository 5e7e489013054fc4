//! The client's side of a fetch: it chooses whom to ask, and accepts a page for which f + 1 replicas vouch (R34).

use pbft_crypto::Digest;
use pbft_message::{Blob, FetchAnswer, Genesis, ReplicaId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The first f + 1 replicas get twice the usual time, but at least this.
const MIN_PATIENCE: Duration = Duration::from_millis(100);
/// The usual time is measured again after this many fetches.
const FETCHES_PER_MEASUREMENT: u32 = 16;
/// The preferred replicas lose their place if they take this many times as long as a measurement.
const MAX_SLOWDOWN: u32 = 3;

/// The replicas' parts in one fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchPlan {
    /// The replica that is asked for the page.
    pub source: ReplicaId,
    /// The f replicas that are asked for its digest.
    pub witnesses: Vec<ReplicaId>,
    /// The replicas that are asked for the page if the others disagree or are late.
    pub reserves: Vec<ReplicaId>,
    /// The time after which the reserves are asked.
    pub patience: Duration,
}

/// A client's record of the replicas that serve it well.
#[derive(Debug)]
pub struct FetchSources {
    /// The replicas that vouched for the last page.
    preferred: Vec<ReplicaId>,
    /// The time of the last fetch that asked all replicas at once, which no liar can lengthen.
    usual: Duration,
    /// The moving average of the times that the preferred replicas have taken.
    recent: Duration,
    until_measurement: u32,
}

impl FetchSources {
    /// Starts with a replica that should differ between clients.
    pub fn new(first: ReplicaId) -> Self {
        Self { preferred: vec![first], usual: Duration::ZERO, recent: Duration::ZERO, until_measurement: FETCHES_PER_MEASUREMENT }
    }

    /// Prefers these replicas in this order, unless a page has arrived already.
    #[doc(hidden)]
    pub fn suggest(&mut self, nearest: Vec<ReplicaId>) {
        if self.preferred.len() == 1 {
            self.preferred = nearest;
        }
    }

    /// Plans the next fetch.
    pub fn plan(&mut self, members: &Genesis) -> FetchPlan {
        let mut order: Vec<ReplicaId> = members.replica_ids().collect();
        order.sort_by_key(|id| self.preferred.iter().position(|preferred| preferred == id).unwrap_or(usize::MAX));
        let patience = if self.until_measurement == 0 { Duration::ZERO } else { self.usual.saturating_mul(2).max(MIN_PATIENCE) };
        self.until_measurement = self.until_measurement.checked_sub(1).unwrap_or(FETCHES_PER_MEASUREMENT);
        let mut order = order.into_iter();
        let source = order.next().unwrap_or(ReplicaId(0));
        let witnesses = order.by_ref().take(members.max_faulty()).collect();
        FetchPlan { source, witnesses, reserves: order.collect(), patience }
    }

    /// Learns from a page that took `time`. A measurement replaces only slow replicas, so one quick answer gains a liar nothing.
    pub fn record(&mut self, plan: &FetchPlan, vouchers: Vec<ReplicaId>, time: Duration) {
        if plan.patience.is_zero() {
            self.usual = time;
            if self.recent > time.saturating_mul(MAX_SLOWDOWN) {
                self.preferred = vouchers;
                self.recent = time;
            }
            return;
        }
        self.preferred = vouchers;
        if time > plan.patience {
            self.until_measurement = 0;
        } else {
            self.recent = self.recent.saturating_mul(7).saturating_add(time).checked_div(8).unwrap_or_default();
        }
    }
}

/// The outcome of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// A true page.
    Page {
        /// The page.
        page: Blob,
        /// The replicas that agreed on it, starting with one that sent it.
        vouchers: Vec<ReplicaId>,
    },
    /// A correct replica has declined. It may only be lagging, so this is no refusal.
    Declined,
    /// Correct replicas have different pages, which only a service that is not deterministic can cause.
    Differs,
}

struct Claim {
    /// `None` if the replica declined.
    digest: Option<Digest>,
    page: Option<Blob>,
}

/// The answers to one fetch, within one epoch.
pub struct FetchTally {
    quorum: usize,
    weak_quorum: usize,
    claims: BTreeMap<ReplicaId, Claim>,
}

impl FetchTally {
    /// A tally without answers.
    pub fn new(members: &Genesis) -> Self {
        Self { quorum: members.quorum(), weak_quorum: members.weak_quorum(), claims: BTreeMap::new() }
    }

    /// Whether as many replicas have answered as are asked at first.
    pub fn has_first_answers(&self) -> bool {
        self.claims.len() >= self.weak_quorum
    }

    /// Adds a replica's answer. Returns the outcome if the answer decides it.
    pub fn add(&mut self, from: ReplicaId, answer: FetchAnswer) -> Option<Fetched> {
        let claim = match answer {
            FetchAnswer::Page(page) => Claim { digest: Some(FetchAnswer::digest_of(&page)), page: Some(page) },
            FetchAnswer::Digest(digest) => Claim { digest: Some(digest), page: None },
            FetchAnswer::Declined => Claim { digest: None, page: None },
        };
        let digest = self.claims.entry(from).or_insert(claim).digest;
        let mut equal: Vec<(&ReplicaId, &Claim)> = self.claims.iter().filter(|(_, claim)| claim.digest == digest).collect();
        if equal.len() < self.weak_quorum {
            return self.has_no_agreement().then_some(Fetched::Differs);
        }
        if digest.is_none() {
            return Some(Fetched::Declined);
        }
        equal.sort_by_key(|(_, claim)| claim.page.is_none());
        let page = equal.first()?.1.page.clone()?;
        Some(Fetched::Page { page, vouchers: equal.iter().map(|(id, _)| **id).collect() })
    }

    /// Whether a quorum has stated digests, and no f + 1 of them are equal.
    fn has_no_agreement(&self) -> bool {
        let digests = || self.claims.values().filter_map(|claim| claim.digest);
        let is_rare = |digest: Digest| digests().filter(|other| *other == digest).count() < self.weak_quorum;
        digests().count() >= self.quorum && digests().all(is_rare)
    }
}
