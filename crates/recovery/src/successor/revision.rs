//! Chooses the revision at which a successor's store starts.
//!
//! Revisions serve as fencing tokens, so a successor must start above every revision that was ever issued. The sources cannot show
//! that number: an earlier successor may have been built from the same backup, and lost too. The clock can. A successor starts at
//! the time of its recovery in microseconds, and no store issues a million revisions per second. Every store's revision therefore
//! stays below the clock, and the next recovery starts above it. The numbers remain below 2^53 until the year 2255.

use super::plan::Recovered;
use crate::error::Error;
use pbft_admin::diagnosis::postings::wall_clock;
use pbft_program::ProgramService;
use pbft_protocol::service::Service;
use pbft_services::kv::KeyValueStore;
use std::any::Any;

/// The least jump if the clock cannot be trusted.
const FALLBACK_MARGIN: u64 = 1_000_000_000;
/// A clock from this value on is wrong, and would give revisions that JavaScript cannot represent.
const MAX_CLOCK: u64 = 1 << 53;
/// etcd's API has signed revisions. Half of their range is left for the successor's writes.
const MAX_START: u64 = 1 << 62;

/// The jump of a store's revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaisedRevision {
    /// The last recovered revision.
    pub last: u64,
    /// The revision at which the successor starts.
    pub first: u64,
    /// The reason why the successor may issue revisions that were issued before.
    pub warning: Option<&'static str>,
}

/// Raises the revision of a recovered key-value store to the current time in microseconds, or else by exactly `margin`.
/// Returns `None` for a service without a store.
pub fn raise_revision(recovered: &mut Recovered<Box<dyn Service>>, margin: Option<u64>) -> Result<Option<RaisedRevision>, Error> {
    let time = recovered.salvaged.time;
    let service: &mut dyn Any = &mut **recovered.service_mut();
    let store = match service.is::<ProgramService>() {
        true => service.downcast_mut().and_then(ProgramService::store_mut),
        false => service.downcast_mut::<KeyValueStore>(),
    };
    let Some(store) = store else { return Ok(None) };
    let last = store.revision();
    let Start { revision, warning } = choose(LostStore { revision: last, time }, margin, wall_clock())?;
    store.skip_revisions(revision.saturating_sub(last));
    Ok(Some(RaisedRevision { last, first: revision, warning }))
}

/// The newest recovered state of the lost store.
#[derive(Clone, Copy, Debug)]
struct LostStore {
    revision: u64,
    /// The cluster's agreed time, in microseconds since 1970.
    time: u64,
}

/// A successor's first revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Start {
    revision: u64,
    /// The reason why revisions may repeat.
    warning: Option<&'static str>,
}

/// Chooses the start at the time `now`. A `margin` that the operator gave is used instead of the clock.
fn choose(lost: LostStore, margin: Option<u64>, now: u64) -> Result<Start, Error> {
    let jump = |margin: u64| lost.revision.saturating_add(margin);
    let (revision, warning) = match margin {
        Some(margin) => (jump(margin), Some("--revision-margin ignores the clock")),
        None if now >= MAX_CLOCK => (jump(FALLBACK_MARGIN), Some("this machine's clock is centuries ahead")),
        None if now > lost.revision.max(lost.time) => (now, None),
        None => (jump(FALLBACK_MARGIN).max(now), Some("this machine's clock is behind the lost cluster's time or revision")),
    };
    if revision > MAX_START {
        return Err(Error::RevisionTooHigh(lost.revision));
    }
    Ok(Start { revision, warning })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000_000;
    const SECOND: u64 = 1_000_000;

    fn start(revision: u64, time: u64, margin: Option<u64>, now: u64) -> (u64, bool) {
        let start = choose(LostStore { revision, time }, margin, now).unwrap();
        (start.revision, start.warning.is_some())
    }

    #[test]
    fn r22_each_recovery_starts_above_all_earlier_stores_whichever_one_it_continues() {
        let mut stores = vec![LostStore { revision: 42, time: NOW }];
        for (round, source) in (1..).zip([0, 0, 2, 3, 0, 1, 6, 4]) {
            let now = NOW + round * SECOND;
            let start = choose(stores[source], None, now).unwrap();
            assert!(stores.iter().all(|store| store.revision < start.revision) && start.warning.is_none(), "round {round}");
            // The successor writes as fast as it can until the next recovery.
            stores.push(LostStore { revision: start.revision + SECOND - 1, time: now + SECOND - 1 });
        }
    }

    #[test]
    fn a_wrong_clock_gives_a_warning_and_at_least_the_fallback_margin() {
        assert_eq!(start(42, NOW, None, 50), (FALLBACK_MARGIN + 42, true));
        assert_eq!(start(42, NOW + SECOND, None, NOW), (NOW, true));
        assert_eq!(start(NOW, NOW + 9 * SECOND, None, NOW + 5), (NOW + FALLBACK_MARGIN, true));
        assert_eq!(start(NOW + 5, 0, None, NOW), (NOW + 5 + FALLBACK_MARGIN, true));
        assert_eq!(start(42, NOW, None, MAX_CLOCK), (FALLBACK_MARGIN + 42, true));
    }

    #[test]
    fn a_given_margin_is_exact_and_no_start_comes_near_the_end_of_the_signed_range() {
        assert_eq!(start(42, NOW, Some(1000), NOW), (1042, true));
        assert!(choose(LostStore { revision: MAX_START, time: 0 }, None, NOW).is_err());
    }
}
