//! Finds replicas whose kernel cannot confine their program, or only in part (R40).

use super::finding::{Finding, Severity};
use super::observation::Observation;
use pbft_message::ReplicaId;

/// The access that a program keeps before each version of Landlock.
const GAPS: [(u32, &str); 5] = [
    (3, "truncate the replica's files"),
    (4, "use TCP"),
    (6, "send signals to the replica"),
    (9, "use Unix sockets, such as an SSH agent's"),
    (10, "use UDP"),
];

pub fn find(observed: &Observation) -> Vec<Finding> {
    observed.landlock_versions.iter().filter_map(|(replica, version)| finding(*replica, *version)).collect()
}

fn finding(id: ReplicaId, version: u32) -> Option<Finding> {
    if version == 0 {
        let message = format!("replica {id} runs without Landlock, so its program can read its keys and change its data");
        let action = "Run it on Linux 5.13 or later, with landlock in the kernel's lsm= list. A filter of system calls must allow \
                      the three landlock_ calls";
        return Some(Finding::warning("ProgramUnconfined", Some(id.0), message, action));
    }
    let gaps: Vec<&str> = GAPS.into_iter().filter(|(closed_in, _)| version < *closed_in).map(|(_, gap)| gap).collect();
    if gaps.is_empty() {
        return None;
    }
    let message = format!("replica {id} has version {version} of Landlock, so its program can still: {}", gaps.join("; "));
    let action = "Linux 7.2 and later prevent all of that";
    Some(Finding { severity: Severity::Ok, ..Finding::warning("ProgramPartlyConfined", Some(id.0), message, action) })
}

#[cfg(test)]
mod tests {
    use super::super::fixture::healthy;
    use super::*;

    #[test]
    fn a_kernel_without_landlock_is_a_warning_and_an_old_one_a_note() {
        let landlock_versions = (0..).map(ReplicaId).zip([0, 6, 10, 11]).collect();
        let found = find(&Observation { landlock_versions, ..healthy() });
        let found = Vec::from_iter(found.iter().map(|finding| (finding.severity, finding.message.as_str())));
        let none = "replica 0 runs without Landlock, so its program can read its keys and change its data";
        let old =
            "replica 1 has version 6 of Landlock, so its program can still: use Unix sockets, such as an SSH agent's; use UDP";
        assert_eq!(found, [(Severity::Warning, none), (Severity::Ok, old)]);
    }
}
