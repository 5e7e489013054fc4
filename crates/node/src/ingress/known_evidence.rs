use pbft_message::{EvidenceKind, Lie, ReplicaId, View};
use pbft_protocol::agreement::MOST_OF_A_KIND;
use std::collections::BTreeMap;

/// The lies that were proven here. No other proof of them is verified (R19): one may hold tens of thousands of signatures, a liar can
/// send its own without end, and every replica passes on what it finds (R17).
#[derive(Debug, Default)]
pub struct KnownEvidence(BTreeMap<(ReplicaId, EvidenceKind), Vec<View>>);

impl KnownEvidence {
    /// Whether the core could make use of a proof: of as many lies as it keeps, and of any that ends this view (R10).
    pub fn is_new(&self, (accused, kind, view): Lie, ends_view: bool) -> bool {
        let views = self.0.get(&(accused, kind)).map_or(&[][..], Vec::as_slice);
        !views.contains(&view) && (views.len() < MOST_OF_A_KIND || ends_view)
    }

    /// This was proven.
    pub fn add(&mut self, (accused, kind, view): Lie) {
        let views = self.0.entry((accused, kind)).or_default();
        if views.len() >= MOST_OF_A_KIND {
            views.pop();
        }
        views.push(view);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r19_a_lie_is_news_once_and_beyond_four_of_a_kind_only_if_it_ends_the_view() {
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
