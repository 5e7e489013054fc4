//! Decides whether the signer is slow, and names it in place of the symptoms that it accounts for.

use crate::clock::millis;
use crate::setup::signer::is_quick_enough;
use pbft_message::{TimeoutCause, TimeoutReport};
use std::time::Duration;

/// A signer that holds up the replica. It has the typical time of a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the signer is slow: a signature through ssh-agent takes {} ms; check the agent, and its token or HSM", .0.as_millis())]
pub struct SlowSigner(pub Duration);

/// The recent measurements of a signer.
#[derive(Clone, Copy, Debug)]
pub struct SignerSpeed {
    pub typical: Duration,
    /// The most signatures that were made in a row.
    pub longest_run: u32,
}

impl SignerSpeed {
    /// A signer is slow if the `log_window` headers of a new primary would outlast even the longest timeout.
    ///
    /// `pbftd check` demands more, but a running replica's load also delays the agent. A signer that only fails that test therefore
    /// counts as slow only while it accounts for a raised timeout.
    pub fn judge(self, log_window: u64, report: &TimeoutReport) -> Option<SlowSigner> {
        let full_log = self.typical.saturating_mul(u32::try_from(log_window).unwrap_or(u32::MAX));
        let is_too_slow = millis(full_log) > report.max_timeout;
        let is_doubtful = !is_quick_enough(full_log, Duration::from_millis(report.base_timeout));
        let raises_timeout = report.causes.iter().any(|cause| self.accounts_for(cause));
        (is_too_slow || (is_doubtful && raises_timeout)).then_some(SlowSigner(self.typical))
    }

    /// Lists a slow signer in the report, and removes the causes that it accounts for.
    pub fn explain(self, log_window: u64, report: &mut TimeoutReport) {
        if self.judge(log_window, report).is_some() {
            report.causes.retain(|cause| !self.accounts_for(cause));
            report.causes.insert(0, TimeoutCause::SlowSigner(millis(self.typical)));
        }
    }

    /// The core signs while it times its syncs and its timers, so those delays include the wait for signatures. The signer accounts
    /// for a delay if a run of signatures took at least half as long.
    fn accounts_for(self, cause: &TimeoutCause) -> bool {
        let (TimeoutCause::SlowDisk(delay) | TimeoutCause::BusyCpu(delay)) = cause else { return false };
        let run = self.typical.saturating_mul(self.longest_run);
        millis(run).saturating_mul(2) >= *delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use TimeoutCause::{BusyCpu, SlowDisk, SlowLinks, SlowSigner as Signer, ViewChanges};

    /// The causes that a replica with the default settings reports.
    fn explained(typical_micros: u64, longest_run: u32, causes: &[TimeoutCause]) -> Vec<TimeoutCause> {
        let mut report = TimeoutReport { base_timeout: 500, max_timeout: 4_000, causes: causes.to_vec(), ..Default::default() };
        SignerSpeed { typical: Duration::from_micros(typical_micros), longest_run }.explain(256, &mut report);
        report.causes
    }

    #[test]
    fn a_signer_is_slow_if_a_full_log_would_outlast_the_longest_timeout() {
        assert_eq!(explained(15_000, 1, &[]), []);
        assert_eq!(explained(16_000, 1, &[]), [Signer(16)]);
    }

    #[test]
    fn a_slow_signer_replaces_only_the_causes_that_it_accounts_for() {
        let causes = [ViewChanges(1), SlowDisk(800), BusyCpu(1_200), SlowLinks(300)];
        assert_eq!(explained(400_000, 3, &causes), [Signer(400), ViewChanges(1), SlowLinks(300)]);
        assert_eq!(explained(17_000, 4, &[SlowDisk(700), BusyCpu(130)]), [Signer(17), SlowDisk(700)]);
    }

    #[test]
    fn a_signer_that_only_the_check_refuses_is_named_if_it_has_raised_the_timeout() {
        assert_eq!(explained(2_000, 64, &[BusyCpu(130)]), [Signer(2)]);
        assert_eq!(explained(2_000, 4, &[BusyCpu(130)]), [BusyCpu(130)]);
        assert_eq!(explained(500, 256, &[BusyCpu(130)]), [BusyCpu(130)]);
    }
}
