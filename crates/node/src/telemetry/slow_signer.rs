//! Decides whether the signer is slow, and then names it in place of the symptoms that it causes.

use crate::clock::millis;
use pbft_message::{TimeoutCause, TimeoutReport};
use std::time::Duration;

/// A signer that holds up the replica. It has the typical time of a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the signer is slow: a signature through ssh-agent takes {} ms; check the agent, and its token or HSM", .0.as_millis())]
pub struct SlowSigner(pub Duration);

impl SlowSigner {
    /// A new primary may sign `log_window` headers in a row. The signer is slow if that would outlast even `max_timeout`.
    ///
    /// `pbftd check` demands more, but a running replica's load also delays the agent, and must not be blamed on that.
    pub fn judge(typical: Duration, log_window: u64, max_timeout: Duration) -> Option<Self> {
        let needed = typical.saturating_mul(u32::try_from(log_window).unwrap_or(u32::MAX));
        (needed > max_timeout).then_some(Self(typical))
    }

    /// The core signs while it times its syncs and its timers, so it has counted the signer's delays for the disk and the CPU.
    pub fn explain(self, report: &mut TimeoutReport) {
        report.causes.retain(|cause| !matches!(cause, TimeoutCause::SlowDisk(_) | TimeoutCause::BusyCpu(_)));
        report.causes.insert(0, TimeoutCause::SlowSigner(millis(self.0)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TimeoutCause::{BusyCpu, SlowDisk, SlowLinks, ViewChanges};

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_signer_is_slow_if_a_full_log_would_outlast_the_longest_timeout() {
        let judged = [15, 16].map(|time| SlowSigner::judge(MS * time, 256, MS * 4_000));
        assert_eq!(judged, [None, Some(SlowSigner(MS * 16))]);
    }

    #[test]
    fn a_slow_signer_replaces_the_disk_and_the_cpu_as_causes() {
        let causes = vec![ViewChanges(1), SlowDisk(800), BusyCpu(1_200), SlowLinks(300)];
        let mut report = TimeoutReport { causes, ..TimeoutReport::default() };
        SlowSigner(MS * 400).explain(&mut report);
        assert_eq!(report.causes, [TimeoutCause::SlowSigner(400), ViewChanges(1), SlowLinks(300)]);
    }
}
