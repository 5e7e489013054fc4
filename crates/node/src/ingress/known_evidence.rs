//! Remembers verified evidence so that duplicates are not verified again.

use pbft_message::{EvidenceKind, Lie, ReplicaId, View};
use pbft_protocol::agreement::MAX_EVIDENCE_PER_KIND;
use std::collections::BTreeMap;

/// The misbehaviour that is already proven. Further evidence of it is skipped (R19): one piece may hold tens of thousands of
/// signatures, a faulty replica can resend evidence against itself forever, and every replica forwards what it finds (R17).
#[derive(Debug, Default)]
pub struct KnownEvidence(BTreeMap<(ReplicaId, EvidenceKind), Vec<View>>);

impl KnownEvidence {
    /// Returns whether the core could use this evidence: it is new, and either within the number that the core keeps per kind or
    /// against the primary of the current view (R10).
    pub fn is_new(&self, (accused, kind, view): Lie, ends_view: bool) -> bool {
        let views = self.0.get(&(accused, kind)).map_or(&[][..], Vec::as_slice);
        !views.contains(&view) && (views.len() < MAX_EVIDENCE_PER_KIND || ends_view)
    }

    /// Records verified evidence.
    pub fn add(&mut self, (accused, kind, view): Lie) {
        let views = self.0.entry((accused, kind)).or_default();
        if views.len() >= MAX_EVIDENCE_PER_KIND {
            views.pop();
        }
        views.push(view);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_evidence_is_new_once_and_beyond_the_limit_only_if_it_ends_the_view() {
        let mut known_evidence = KnownEvidence::default();
        let lie = |view| (ReplicaId(0), EvidenceKind::InvalidBatch, View(view));
        for view in [0, 4, 8, 12] {
            assert!(known_evidence.is_new(lie(view), false));
            known_evidence.add(lie(view));
            assert!(!known_evidence.is_new(lie(view), true));
        }
        assert_eq!([false, true].map(|ends_view| known_evidence.is_new(lie(16), ends_view)), [false, true]);
        known_evidence.add(lie(16));
        assert!(!known_evidence.is_new(lie(16), true) && !known_evidence.is_new(lie(0), true));
        assert!(known_evidence.is_new((ReplicaId(1), EvidenceKind::InvalidBatch, View(0)), false));
        assert!(known_evidence.is_new((ReplicaId(0), EvidenceKind::TwoPrepares, View(0)), false));
    }
}
