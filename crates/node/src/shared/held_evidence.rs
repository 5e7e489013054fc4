//! The evidence of Byzantine behaviour that the core holds (R17).

use crate::shared::publisher::{Publisher, lock};
use pbft_message::{Configuration, Epoch, Evidence, Lie};
use std::ops::Deref;
use std::sync::{Mutex, MutexGuard};

/// A copy of the core's evidence.
#[derive(Debug, Default)]
pub struct HeldEvidence {
    current: Mutex<Vec<Evidence>>,
    past: Mutex<Vec<(Epoch, Evidence)>>,
}

impl HeldEvidence {
    /// The evidence from this epoch.
    pub fn current(&self) -> impl Deref<Target = Vec<Evidence>> {
        lock(&self.current)
    }

    /// The evidence from earlier epochs.
    pub fn past(&self) -> impl Deref<Target = Vec<(Epoch, Evidence)>> {
        lock(&self.past)
    }

    /// The proven faults of the members of `configuration`, from this epoch and earlier ones, under their current ids.
    pub fn lies(&self, configuration: &Configuration) -> Vec<Lie> {
        let renumber = |(epoch, evidence): &(Epoch, Evidence)| {
            let (accused, kind, view) = evidence.lie();
            Some((configuration.current_id(*epoch, accused)?, kind, view))
        };
        let past: Vec<Lie> = self.past().iter().filter_map(renumber).collect();
        self.current().iter().map(Evidence::lie).chain(past).collect()
    }
}

impl Publisher<HeldEvidence> {
    pub fn current_mut(&self) -> MutexGuard<'_, Vec<Evidence>> {
        lock(&self.current)
    }

    pub fn set_past(&self, evidence: Vec<(Epoch, Evidence)>) {
        *lock(&self.past) = evidence;
    }
}
