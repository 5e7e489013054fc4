//! Schedules operations at a fixed rate for an open-loop load (`--rate`).

use pbft_os::command::failure::Failure;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, mpsc};
use tokio::time::Instant;

/// The start times of one client's operations. Clones share the queue, so each time goes to one worker.
#[derive(Clone)]
pub struct Schedule(Arc<Mutex<mpsc::UnboundedReceiver<Instant>>>);

impl Schedule {
    pub fn from_channel(instants: mpsc::UnboundedReceiver<Instant>) -> Self {
        Self(Arc::new(Mutex::new(instants)))
    }

    /// Waits for the next start time. Returns `None` when the schedule has ended.
    pub async fn next(&self) -> Option<Instant> {
        self.0.lock().await.recv().await
    }

    /// Ends the schedule and returns the start times that no worker has taken.
    pub async fn drain(&self) -> Vec<Instant> {
        let mut instants = self.0.lock().await;
        instants.close();
        std::iter::from_fn(|| instants.try_recv().ok()).collect()
    }
}

/// Schedules `rate` evenly spaced submissions per second, round-robin over the clients, until a schedule is closed or dropped.
///
/// A dedicated thread keeps the time, because Tokio's timers have a resolution of only one millisecond.
pub fn start(rate: f64, clients: usize) -> Result<Vec<Schedule>, Failure> {
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..clients).map(|_| mpsc::unbounded_channel()).unzip();
    let tick = move || {
        let started = Instant::now();
        for (index, client) in (0u64..).zip(senders.iter().cycle()) {
            let Some(due) = start_time(started, index, rate) else { return };
            let early = due.saturating_duration_since(Instant::now());
            if !early.is_zero() {
                std::thread::sleep(early);
            }
            if client.send(due).is_err() {
                return;
            }
        }
    };
    std::thread::Builder::new().name("pace".to_owned()).spawn(tick).map_err(Failure::io)?;
    Ok(receivers.into_iter().map(Schedule::from_channel).collect())
}

fn start_time(started: Instant, index: u64, rate: f64) -> Option<Instant> {
    let after = Duration::try_from_secs_f64(index as f64 / rate).ok()?;
    started.checked_add(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_does_not_drift() {
        let started = Instant::now();
        let after = |index| start_time(started, index, 3_000.0).unwrap().duration_since(started);
        assert_eq!(after(0), Duration::ZERO);
        assert_eq!(after(3_000), Duration::from_secs(1));
        assert_eq!(after(30_000_000), Duration::from_secs(10_000));
        assert_eq!(start_time(started, 1, 0.0), None);
    }
}
