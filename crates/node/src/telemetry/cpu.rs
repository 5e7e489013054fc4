//! CPU time measurement for the per-stage metrics.

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// A stopwatch for the calling thread's CPU time. Each reading is a system call, so read it once per burst, not per message.
#[derive(Debug)]
pub struct CpuClock(Duration);

impl CpuClock {
    pub fn start() -> Self {
        Self(thread_cpu())
    }

    /// Returns the CPU time used since the last lap. Must be called on the thread that started the clock.
    pub fn lap(&mut self) -> Duration {
        self.lap_until(thread_cpu())
    }

    /// Like [`lap`](Self::lap), but ends the lap at an earlier reading of [`thread_cpu`].
    pub fn lap_until(&mut self, reading: Duration) -> Duration {
        reading.saturating_sub(std::mem::replace(&mut self.0, reading))
    }
}

/// The CPU time of the calling thread.
pub fn thread_cpu() -> Duration {
    read_clock(ClockId::ThreadCPUTime)
}

/// The CPU time of the process.
pub fn process_cpu() -> Duration {
    read_clock(ClockId::ProcessCPUTime)
}

fn read_clock(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn laps_do_not_exceed_thread_cpu_time() {
        let before = thread_cpu();
        let mut clock = CpuClock::start();
        let laps = clock.lap() + clock.lap();
        assert!(before + laps <= thread_cpu());
        assert!(thread_cpu() <= process_cpu());
    }

    #[test]
    fn a_lap_may_end_in_the_past() {
        let mut clock = CpuClock(Duration::from_secs(3));
        assert_eq!(clock.lap_until(Duration::from_secs(5)), Duration::from_secs(2));
        assert_eq!(clock.lap_until(Duration::from_secs(6)), Duration::from_secs(1));
    }
}
