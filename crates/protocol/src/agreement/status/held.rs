//! The sizes of a replica's collections, and their limits (R19).

use crate::agreement::evidence::MAX_EVIDENCE_PER_REPLICA;
use crate::agreement::evidence::cache::MAX_CACHED_PER_REPLICA;
use crate::agreement::replica::Replica;

/// The sizes of the collections that peers and clients can make a replica fill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// Sequence numbers with a pre-prepare or votes.
    pub(crate) slots: usize,
    /// Bytes of batch bodies.
    pub body_bytes: usize,
    /// Missing bodies being fetched.
    pub wanted_bodies: usize,
    /// Requests waiting to be ordered.
    pub requests: usize,
    /// Checkpoint messages, and this replica's own state digests.
    pub checkpoints: usize,
    /// View-change messages, including this replica's.
    pub(crate) view_changes: usize,
    /// Pieces of evidence.
    pub(crate) evidence: usize,
    /// Signed messages in the equivocation cache.
    overheard: usize,
}

impl Held {
    /// Each size with its name.
    pub const fn named(&self) -> [(&'static str, usize); 8] {
        [
            ("slots", self.slots),
            ("body_bytes", self.body_bytes),
            ("wanted_bodies", self.wanted_bodies),
            ("requests", self.requests),
            ("checkpoints", self.checkpoints),
            ("view_changes", self.view_changes),
            ("evidence", self.evidence),
            ("overheard", self.overheard),
        ]
    }

    /// Describes the first size that exceeds its limit in `bounds`, if any.
    pub fn beyond(&self, bounds: Self) -> Option<String> {
        let mut all = self.named().into_iter().zip(bounds.named());
        let excess = all.find(|((_, held), (_, bound))| held > bound);
        excess.map(|((what, held), (_, bound))| format!("{held} {what}, over the limit of {bound}"))
    }
}

impl Replica {
    /// The current sizes of this replica's collections.
    pub fn held(&self) -> Held {
        let votes = self.checkpoints.votes().chain(self.later_checkpoints.iter()).count();
        let own = self.checkpoints.own().len().saturating_add(self.checkpoints.computed().len());
        Held {
            slots: self.log.slots().count(),
            body_bytes: self.bodies.bytes(),
            wanted_bodies: self.bodies.wanted.len(),
            requests: self.requests.count(),
            checkpoints: votes.saturating_add(own),
            view_changes: self.view_changes.received().len(),
            evidence: self.evidence.len(),
            overheard: self.equivocation_cache.count(),
        }
    }

    /// The limits on [`held`](Self::held) that follow from the configuration.
    pub fn bounds(&self) -> Held {
        let (members, limits) = (self.context.members(), &self.context.config.limits);
        let replicas = members.replica_count();
        let window = usize::try_from(members.parameters.log_window).unwrap_or(usize::MAX);
        let checkpoints = members.parameters.log_window.checked_div(members.parameters.checkpoint_interval).unwrap_or(0);
        let checkpoints = usize::try_from(checkpoints).unwrap_or(usize::MAX);
        Held {
            slots: window,
            body_bytes: limits.body_bytes.saturating_add(members.parameters.max_batch_bytes),
            // Bodies named by the log, by commit certificates, by view-changes and by new-views.
            wanted_bodies: window.saturating_mul(replicas.saturating_add(6)),
            requests: self.requests.max_count(),
            // This replica's own checkpoints are held twice, plus their state digests.
            checkpoints: checkpoints.saturating_add(1).saturating_mul(replicas.saturating_add(2)),
            view_changes: replicas,
            evidence: replicas.saturating_mul(MAX_EVIDENCE_PER_REPLICA),
            overheard: replicas.saturating_mul(MAX_CACHED_PER_REPLICA),
        }
    }
}
