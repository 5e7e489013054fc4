//! Records when each replica last sent a message.

use crate::clock::millis;
use pbft_message::ReplicaId;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The most replicas that an epoch may have.
const MAX_REPLICAS: usize = 100;

/// Monotonic time of each replica's last message, in milliseconds plus 1; 0 means never.
#[derive(Debug)]
pub struct LastHeard([AtomicU64; MAX_REPLICAS]);

impl Default for LastHeard {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; MAX_REPLICAS])
    }
}

impl LastHeard {
    /// Forgets all times, because the ids change with the epoch.
    pub fn clear(&self) {
        for heard in &self.0 {
            heard.store(0, Ordering::Relaxed);
        }
    }

    /// Records that a message from `replica` arrived at the monotonic time `now`.
    pub fn record_message(&self, replica: ReplicaId, now: Duration) {
        if let Some(heard) = self.0.get(replica.0 as usize) {
            heard.store(millis(now).saturating_add(1), Ordering::Relaxed);
        }
    }

    /// Time since the last message from `replica`, or `None` if it has sent none.
    pub fn silent_for(&self, replica: ReplicaId, now: Duration) -> Option<Duration> {
        let heard = self.0.get(replica.0 as usize)?.load(Ordering::Relaxed).checked_sub(1)?;
        Some(now.saturating_sub(Duration::from_millis(heard)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_measured_from_the_last_message() {
        let heard = LastHeard::default();
        let at = Duration::from_millis;
        assert_eq!(heard.silent_for(ReplicaId(1), at(500)), None);
        heard.record_message(ReplicaId(1), at(0));
        assert_eq!(heard.silent_for(ReplicaId(1), at(500)), Some(at(500)));
        heard.record_message(ReplicaId(1), at(450));
        assert_eq!(heard.silent_for(ReplicaId(1), at(500)), Some(at(50)));
        heard.record_message(ReplicaId(100), at(450));
        assert_eq!(heard.silent_for(ReplicaId(100), at(500)), None);
    }
}
