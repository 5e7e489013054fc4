//! Measures throughput from the replicas' counters, such that f faulty replicas cannot inflate it.

use pbft_admin::diagnosis::observer::Reports;
use pbft_message::ReplicaId;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The period over which rates are measured.
const WINDOW: Duration = Duration::from_millis(900);

/// The (f+1)-th highest claim. At least one correct replica claims as much.
pub fn vouched(claims: impl Iterator<Item = u64>, f: usize) -> Option<u64> {
    let mut claims: Vec<u64> = claims.collect();
    claims.sort_unstable_by(|one, other| other.cmp(one));
    claims.get(f).copied()
}

/// Rates a second. `batches` excludes null requests as far as the counters allow.
#[derive(Debug, PartialEq, Eq)]
pub struct Rates {
    pub requests: u64,
    pub batches: u64,
}

#[derive(Clone, Copy)]
struct Reading {
    time: Instant,
    pid: u32,
    requests: u64,
    executed: u64,
}

/// The recent readings of each replica.
#[derive(Default)]
pub struct Throughput(BTreeMap<ReplicaId, VecDeque<Reading>>);

impl Throughput {
    pub fn measure(&mut self, time: Instant, reports: &Reports, f: usize) -> Rates {
        let mut rates = Vec::new();
        for (id, report) in reports {
            let last = Reading { time, pid: report.pid, requests: report.requests_executed, executed: report.executed.0 };
            let readings = self.0.entry(*id).or_default();
            readings.retain(|reading| reading.pid == last.pid);
            readings.push_back(last);
            while readings.get(1).is_some_and(|second| time.duration_since(second.time) >= WINDOW) {
                readings.pop_front();
            }
            let first = readings.front().copied().unwrap_or(last);
            let seconds = time.duration_since(first.time).max(WINDOW).as_secs_f64();
            let rate = |last: u64, first| (last.saturating_sub(first) as f64 / seconds).round() as u64;
            let requests = rate(last.requests, first.requests);
            rates.push(Rates { requests, batches: rate(last.executed, first.executed).min(requests) });
        }
        let of = |field: fn(&Rates) -> u64| vouched(rates.iter().map(field), f).unwrap_or(0);
        Rates { requests: of(|rates| rates.requests), batches: of(|rates| rates.batches) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_admin::diagnosis::doctor::fixture::without;

    #[test]
    fn one_liar_neither_raises_nor_lowers_the_rate() {
        for claim in [0, u64::MAX / 2] {
            let (mut throughput, start, mut reports) = (Throughput::default(), Instant::now(), without(&[]).reports);
            throughput.measure(start, &reports, 1);
            for (id, report) in &mut reports {
                report.requests_executed += if id.0 == 2 { claim } else { 100 };
                report.executed.0 += if id.0 == 2 { claim } else { 30 };
            }
            assert_eq!(throughput.measure(start + Duration::from_secs(1), &reports, 1), Rates { requests: 100, batches: 30 });
        }
    }
}
