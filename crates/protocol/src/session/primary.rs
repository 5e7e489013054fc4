//! Following the primary as the views change, and showing the backups a request that it neglects (R2).

use super::{Oldest, Outstanding, Session};
use pbft_message::{ReplicaId, View};
use std::time::Duration;

/// The longest time for which the oldest small request stays with the primary alone. Backups time only what they see (R18).
const OLDEST_WAIT: Duration = Duration::from_millis(500);

impl Session {
    /// The presumed view: the (f+1)-th highest reported, so that f faulty replicas cannot raise it (R2).
    pub fn view(&self) -> View {
        let mut views: Vec<View> = self.views.values().copied().collect();
        views.sort_unstable_by(|one, other| other.cmp(one));
        views.get(self.genesis.max_faulty()).copied().unwrap_or_default().max(self.chain().first_view())
    }

    pub(super) fn primary(&self) -> ReplicaId {
        self.genesis.primary(self.view())
    }

    pub(super) fn learn_view(&mut self, now: Duration, from: ReplicaId, view: View) {
        if self.views.get(&from).is_some_and(|highest| *highest >= view) {
            return;
        }
        let before = self.view();
        self.views.insert(from, view);
        if self.view() > before {
            self.routing.forget_timeouts();
            self.redirect_small_requests(now);
        }
    }

    /// Sends the new primary the small requests that only an earlier one has. A correct former primary passes on the large ones.
    fn redirect_small_requests(&mut self, now: Duration) {
        let primary = self.primary();
        let first = self.first_delay();
        for (id, outstanding) in &mut self.outstanding {
            if !outstanding.transit.is_zero() || !outstanding.is_with_other_than(primary) {
                continue;
            }
            if self.disconnected.contains(&primary) {
                outstanding.send_to_all(&self.genesis, *id, now, &mut self.to_send);
            } else {
                outstanding.redirect(primary, *id, now, &mut self.to_send);
            }
            // The time of the hand-over does not count against the new primary.
            outstanding.attempts = 0;
            outstanding.set_timer(now, first);
        }
        self.schedule_wake();
    }

    /// Starts the wait of a request that has become the oldest small one.
    pub(super) fn watch_oldest(&mut self, now: Duration) {
        let Some((id, outstanding)) = self.outstanding.iter().find(|(_, outstanding)| outstanding.transit.is_zero()) else {
            self.oldest = None;
            return;
        };
        if self.oldest.is_some_and(|oldest| oldest.id == *id) {
            return;
        }
        self.oldest = Some(Oldest { id: *id, broadcast_at: now.max(outstanding.since).saturating_add(OLDEST_WAIT) });
        if let Some(oldest) = self.unseen_oldest() {
            self.wake_by(oldest.broadcast_at);
        }
    }

    /// This is no timeout: on a slow or busy cluster it happens all the time, and must not make the client broadcast everything.
    pub(super) fn broadcast_oldest_if_due(&mut self, now: Duration) {
        let Some(oldest) = self.unseen_oldest().filter(|oldest| oldest.broadcast_at <= now) else { return };
        if let Some(outstanding) = self.outstanding.get_mut(&oldest.id) {
            outstanding.send_to_all(&self.genesis, oldest.id, now, &mut self.to_send);
        }
    }

    /// The oldest small request, unless it has been broadcast.
    fn unseen_oldest(&self) -> Option<Oldest> {
        self.oldest.filter(|oldest| self.outstanding.get(&oldest.id).is_some_and(|outstanding| outstanding.primary.is_some()))
    }

    pub(super) fn schedule_wake(&mut self) {
        let retransmissions = self.outstanding.values().map(Box::as_ref).map(Outstanding::due);
        self.wake = retransmissions.chain(self.unseen_oldest().map(|oldest| oldest.broadcast_at)).min();
    }
}
