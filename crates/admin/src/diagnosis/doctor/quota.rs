//! Finds a store that is near its quota.

use super::finding::Finding;
use super::observation::Observation;
use pbft_text::size;

/// The percentage of the quota from which the store is filling up.
pub(super) const WARNING_PERCENT: u64 = 80;
/// The percentage from which it counts as full. A write is refused before it exceeds the quota, so 100 is rarely reached.
pub(super) const CRITICAL_PERCENT: u64 = 95;

pub fn find(observed: &Observation) -> Vec<Finding> {
    let Some((bytes, quota)) = observed.supported(&observed.used_bytes).zip(observed.quota) else { return Vec::new() };
    let percent = bytes.saturating_mul(100).checked_div(quota).unwrap_or(0);
    let (subject, shrink) = match observed.genesis.service.program {
        true => ("the program's state", "Send calls that delete keys"),
        false => ("the store", "Delete keys"),
    };
    let message = format!("{subject} uses {percent}% of its quota of {} ({bytes} bytes)", size::display(quota));
    let force = if observed.missing().next().is_some() { " (with --force while a replica is down)" } else { "" };
    let action = observed.advise_change(&format!("{shrink}, or raise the quota with pbft change quota{force}"));
    match percent {
        ..WARNING_PERCENT => Vec::new(),
        WARNING_PERCENT..CRITICAL_PERCENT => {
            vec![Finding::warning("StoreFills", None, message, action)]
        }
        CRITICAL_PERCENT.. => {
            let action = format!("{action}. Refused writes then succeed again");
            vec![Finding::critical("StoreFull", None, format!("{message}, and refuses writes that would exceed it"), action)]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::super::fixture::healthy;
    use super::*;
    use pbft_message::ReplicaId;

    fn found(claims: &[u64], seen_by: Option<ReplicaId>) -> Vec<(&'static str, Severity)> {
        let used_bytes = (0..).map(ReplicaId).zip(claims.iter().copied()).collect();
        let observed = Observation { used_bytes, quota: Some(1000), seen_by, ..healthy() };
        find(&observed).iter().map(|finding| (finding.code, finding.severity)).collect()
    }

    #[test]
    fn the_store_fills_at_80_percent_and_is_full_at_95() {
        assert_eq!(found(&[799; 4], None), []);
        for bytes in [800, 949] {
            assert_eq!(found(&[bytes; 4], None), [("StoreFills", Severity::Warning)]);
        }
        for bytes in [950, 2000] {
            assert_eq!(found(&[bytes; 4], None), [("StoreFull", Severity::Critical)]);
        }
    }

    #[test]
    fn one_replica_can_neither_cause_nor_hide_a_finding() {
        assert_eq!(found(&[u64::MAX, 0, 0], None), []);
        assert_eq!(found(&[u64::MAX], None), []);
        assert_eq!(found(&[0, 800, 800], None), [("StoreFills", Severity::Warning)]);
        assert_eq!(found(&[800], Some(ReplicaId(0))), [("StoreFills", Severity::Warning)]);
    }
}
