//! Following a change of epoch (R22).

use super::Session;
use pbft_message::Chain;
use std::time::Duration;

impl Session {
    /// The hand-offs that lead to the epoch whose replicas this session addresses.
    pub const fn chain(&self) -> &Chain {
        self.authenticator.chain()
    }

    /// Moves to the newest epoch of a longer chain, and ignores any other. Replica ids then have a new meaning, so the answers
    /// collected so far are dropped, and the requests in flight are sent to all replicas again.
    pub fn enter_epoch(&mut self, now: Duration, chain: Chain) {
        if chain.epoch() <= self.chain().epoch() {
            return;
        }
        self.authenticator = self.authenticator.with_chain(chain);
        self.genesis = self.authenticator.genesis().clone();
        self.views.clear();
        self.disconnected.clear();
        self.to_send.clear();
        let first = self.first_delay();
        for (id, outstanding) in &mut self.outstanding {
            outstanding.answers.clear();
            outstanding.busy.clear();
            outstanding.sent.clear();
            outstanding.attempts = 0;
            outstanding.send_to_all(&self.genesis, *id, now, &mut self.to_send);
            outstanding.set_timer(now, first);
        }
        self.schedule_wake();
    }
}
