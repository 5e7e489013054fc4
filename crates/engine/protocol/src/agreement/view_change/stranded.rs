//! Decides when the others move up to a peer that waits alone in the next view (R10).
//!
//! A faulty peer can pretend to be stranded, in order to replace correct primaries. A view must therefore reach an age, the *hold*,
//! that grows each time that the same peer is stranded.

use super::hold::Hold;
use crate::agreement::status::peer::Peers;
use pbft_message::View;
use std::time::Duration;

/// The times that one peer has been stranded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Strandings {
    pub hold: Hold,
    latest: Option<Stranding>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Stranding {
    view: View,
    first_seen: Duration,
    is_counted: bool,
}

impl Strandings {
    /// Notes that the peer waits for `view`, and returns its hold. Returns `None` during the first base timeout, because in an
    /// ordinary view change, some replica is always the first to leave.
    pub fn observe(&mut self, view: View, now: Duration, base_timeout: Duration) -> Option<Duration> {
        let latest = match &mut self.latest {
            Some(latest) if latest.view == view => latest,
            other => other.insert(Stranding { view, first_seen: now, is_counted: false }),
        };
        if now.saturating_sub(latest.first_seen) < base_timeout {
            return None;
        }
        self.count_latest();
        Some(self.hold.length(base_timeout))
    }

    fn waits_for(&self, view: View) -> bool {
        self.latest.as_ref().is_some_and(|latest| latest.view == view)
    }

    fn count_latest(&mut self) {
        if let Some(latest) = &mut self.latest
            && !latest.is_counted
        {
            latest.is_counted = true;
            self.hold.lengthen();
        }
    }
}

/// Counts a change to `view` that other replicas have made although the primary was in time.
///
/// If no peer was seen waiting for that view, a faulty one may have told only some replicas. All peers then lose the shortest hold, which
/// it could otherwise use once at each replica. They lose no more, because most of them are correct.
pub(crate) fn count_needless_change(peers: &mut Peers, view: View) {
    let is_cause_known = peers.values().any(|peer| peer.strandings.waits_for(view));
    for peer in peers.values_mut() {
        if peer.strandings.waits_for(view) {
            peer.strandings.count_latest();
        } else if !is_cause_known {
            peer.strandings.hold.skip_shortest();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::ReplicaId;

    #[test]
    fn r10_changes_without_a_known_cause_cost_a_peer_only_the_shortest_hold() {
        let second = Duration::from_secs(1);
        let mut peers = Peers::new([ReplicaId(1)].into_iter());
        for view in 1..=3 {
            count_needless_change(&mut peers, View(view));
        }
        let strandings = &mut peers.get_mut(&ReplicaId(1)).unwrap().strandings;
        let holds = [Duration::ZERO, second].map(|now| strandings.observe(View(4), now, second));
        assert_eq!(holds, [None, Some(second * 32)]);
    }

    #[test]
    fn r10_a_change_for_a_peer_that_was_seen_waiting_lengthens_only_its_hold_and_only_once() {
        let second = Duration::from_secs(1);
        let (waiting, other) = (ReplicaId(1), ReplicaId(2));
        let mut peers = Peers::new([waiting, other].into_iter());
        assert_eq!(peers.get_mut(&waiting).unwrap().strandings.observe(View(1), Duration::ZERO, second), None);
        for _ in 0..2 {
            count_needless_change(&mut peers, View(1));
            let holds = [waiting, other].map(|id| peers[&id].strandings.hold.length(second));
            assert_eq!(holds, [second * 4, Duration::ZERO]);
        }
    }
}
