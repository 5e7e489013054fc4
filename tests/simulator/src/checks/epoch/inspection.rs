//! Checks a correct replica's resource limits, alarms and accusations.

use super::Checker;
use crate::checks::invariant::Invariant;
use pbft_message::View;
use pbft_protocol::agreement::{Alarm, Replica};

impl Checker {
    /// Runs the checks that are too expensive to run after every event.
    pub fn inspect(&mut self, id: u32, replica: &Replica) {
        if let Err(broken) = replica.check_invariants() {
            self.fail(Invariant::StateIsConsistent, || format!("replica {id}: {broken}"));
        }
        for evidence in replica.evidence() {
            let accused = evidence.accused().0.0;
            let lies = !self.is_correct(accused);
            self.expect(lies, Invariant::OnlyLiarsAreAccused, || {
                format!("replica {id} holds evidence of {:?} against the correct replica {accused}", evidence.kind())
            });
        }
        self.expect_evidence_recorded(id, replica);
        self.check_timers(id, replica);
        let mut held = replica.held();
        if self.replicas[id as usize].replays {
            held.body_bytes = 0;
        }
        if let Some(excess) = held.beyond(replica.bounds()) {
            self.fail(Invariant::Bounded, || format!("replica {id} holds {excess}"));
        }
        // The limit applies once to requests from clients and once to relayed requests.
        let (bytes, max) = (replica.progress().request_bytes, self.limits.pending_bytes * 2);
        self.expect(bytes <= max, Invariant::Bounded, || format!("replica {id} holds {bytes} request bytes; limit {max}"));
    }

    /// Checks an alarm that a correct replica raised in `view`. An alarm may report a faulty peer or a lack of progress, but never
    /// a fault of the replica itself or of another correct replica.
    pub fn alarm(&mut self, id: u32, view: View, alarm: Alarm) {
        if let Alarm::TwoCheckpoints(sequence, signer) = alarm {
            self.checkpoint_alarm_raised(id, signer.0, sequence);
        }
        let is_true = match alarm {
            Alarm::Diverged(_) | Alarm::ReplayDiffers(_) | Alarm::TooManyFaults(_) | Alarm::RolledBack(_) => false,
            Alarm::ProposalContradictsCommitted(_) => !self.is_correct(self.genesis.primary(view).0),
            Alarm::TwoCheckpoints(_, signer) => !self.is_correct(signer.0),
            Alarm::NoStableCheckpoint(_) | Alarm::NoBase(_) => true,
        };
        self.expect(is_true, Invariant::NoAlarm, || format!("replica {id}: {alarm}"));
    }

    /// Checks that a peer that a correct replica blames for false state is faulty.
    pub fn reported_false_state(&mut self, id: u32, peer: u32) {
        let lies = !self.is_correct(peer);
        self.expect(lies, Invariant::OnlyLiarsAreAccused, || {
            format!("replica {id} reports false state from the correct replica {peer}")
        });
    }
}
