//! Tells the ordinary rotation of primaries from the view changes that operators must hear of (R10).

use pbft_protocol::agreement::Event;
use std::time::Duration;

/// A hand-over is ordinary for this many timeouts, which is the time for which the core waits for a NEW-VIEW.
const HAND_OVER_TIMEOUTS: u32 = 2;

/// The record of the latest change of view.
#[derive(Debug, Default)]
pub struct Turns {
    /// Whether the replica has left a view, and has not entered another yet.
    is_between_views: bool,
    /// The monotonic time at which the latest change began, if it was rotation throughout.
    rotated_at: Option<Duration>,
}

impl Turns {
    /// Records an event of the core, and returns whether it is a step of rotation. `rotates` is false before protocol version 3.
    pub fn follow(&mut self, event: &Event, now: Duration, rotates: bool) -> bool {
        let was_between_views = self.is_between_views;
        match event {
            Event::ViewChange { reason, .. } => {
                self.is_between_views = true;
                if !reason.is_rotation() {
                    self.rotated_at = None;
                } else if !was_between_views {
                    self.rotated_at = Some(now);
                }
                reason.is_rotation()
            }
            Event::ViewEntered { .. } => {
                self.is_between_views = false;
                // A learner never leaves a view, and a NEW-VIEW can overtake the wishes. Neither has found a fault.
                if !was_between_views {
                    self.rotated_at = rotates.then_some(now);
                }
                self.rotated_at.is_some()
            }
            _ => false,
        }
    }

    /// Whether a rotation began so recently that this replica or a peer may still wait for the view.
    pub fn is_rotating(&self, now: Duration, timeout: Duration) -> bool {
        self.rotated_at.is_some_and(|at| now.saturating_sub(at) < timeout.saturating_mul(HAND_OVER_TIMEOUTS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::{ReplicaId, View};
    use pbft_protocol::agreement::Reason;

    const TIMEOUT: Duration = Duration::from_millis(500);
    const ENTERED: Event = Event::ViewEntered { view: View(1), primary: ReplicaId(1) };

    const fn left(reason: Reason) -> Event {
        Event::ViewChange { view: View(1), reason }
    }

    #[test]
    fn a_hand_over_is_ordinary_for_two_timeouts_from_its_first_step() {
        let mut turns = Turns::default();
        assert!(!turns.is_rotating(Duration::ZERO, TIMEOUT));
        assert!(turns.follow(&left(Reason::TermOver), Duration::ZERO, true));
        assert!(turns.follow(&left(Reason::Declined), TIMEOUT, true));
        assert_eq!([999, 1_000].map(|millis| turns.is_rotating(Duration::from_millis(millis), TIMEOUT)), [true, false]);
    }

    #[test]
    fn a_fault_marks_the_change_until_a_view_is_entered() {
        let mut turns = Turns::default();
        let events = [left(Reason::TermOver), left(Reason::NoNewView), left(Reason::TermOver), ENTERED];
        assert_eq!(events.map(|event| turns.follow(&event, Duration::ZERO, true)), [true, false, true, false]);
        assert!(!turns.is_rotating(Duration::ZERO, TIMEOUT));
        assert_eq!([left(Reason::TermOver), ENTERED].map(|event| turns.follow(&event, Duration::ZERO, true)), [true, true]);
    }

    #[test]
    fn entering_a_view_without_leaving_one_is_rotation_only_where_primaries_rotate() {
        assert_eq!([true, false].map(|rotates| Turns::default().follow(&ENTERED, Duration::ZERO, rotates)), [true, false]);
    }
}
