//! CPU time measurement for the per-stage metrics.

use rustix::time::{ClockId, clock_gettime};
use std::cell::Cell;
use std::time::Duration;

/// One in this many short steps is measured. It is prime, so that it does not fall in step with the phases of a request.
const SAMPLING_PERIOD: u32 = 13;

thread_local! {
    static SHORT_STEPS: Cell<u32> = const { Cell::new(0) };
}

/// A stopwatch for the calling thread's CPU time. Each reading is a system call, so read it once per burst, not per message.
#[derive(Debug)]
pub struct CpuClock {
    last: Duration,
    /// The factor by which laps are scaled. With 0, the clock is never read.
    weight: u32,
}

impl CpuClock {
    pub fn start() -> Self {
        Self { last: thread_cpu(), weight: 1 }
    }

    /// A stopwatch for a short step. Most measure nothing, and the others stand for those too.
    pub fn sample() -> Self {
        SHORT_STEPS.set(SHORT_STEPS.get().saturating_add(1) % SAMPLING_PERIOD);
        if SHORT_STEPS.get() == 0 {
            Self { weight: SAMPLING_PERIOD, ..Self::start() }
        } else {
            Self { last: Duration::ZERO, weight: 0 }
        }
    }

    /// Returns the CPU time used since the last lap. Must be called on the thread that started the clock.
    pub fn lap(&mut self) -> Duration {
        if self.weight == 0 { Duration::ZERO } else { self.lap_until(thread_cpu()) }
    }

    /// Like [`lap`](Self::lap), but ends the lap at an earlier reading of [`thread_cpu`].
    pub fn lap_until(&mut self, reading: Duration) -> Duration {
        reading.saturating_sub(std::mem::replace(&mut self.last, reading)).saturating_mul(self.weight)
    }
}

/// The CPU time of the calling thread.
pub fn thread_cpu() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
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
        assert!(thread_cpu() <= pbft_os::process::cpu_time());
    }

    #[test]
    fn the_weights_of_samples_add_up_to_the_number_of_steps() {
        let weights: Vec<u32> = (0..130).map(|_| CpuClock::sample().weight).filter(|weight| *weight > 0).collect();
        assert_eq!(weights, [13; 10]);
    }

    #[test]
    fn a_lap_may_end_in_the_past() {
        let mut clock = CpuClock { last: Duration::from_secs(3), weight: 1 };
        assert_eq!(clock.lap_until(Duration::from_secs(5)), Duration::from_secs(2));
        assert_eq!(clock.lap_until(Duration::from_secs(6)), Duration::from_secs(1));
    }
}
