//! Store version 3 still gives the results and state roots of release 0.1.2, in a workload that reaches every refusal.

use super::limits;
use super::recording::Recording;
use super::workloads::{bulk_writes, migrated, with_accounts, without_accounts};
use crate::kv::{Denial, Refusal};
use pbft_chunkmap::Sizes;

/// The recording of release 0.1.2.
const RELEASED: &str = include_str!("version_3.txt");

#[test]
fn version_3_gives_the_results_and_state_roots_of_its_release() {
    let mut recording = Recording::default();
    recording.add("standard chunks", without_accounts(3, Sizes::STANDARD, 1));
    recording.add("tiny chunks", without_accounts(3, Sizes::TINY, 2));
    recording.add("bulk writes", bulk_writes(3));
    recording.add("accounts", with_accounts(3));
    recording.add("from version 1", migrated(&[3]));
    recording.add("from version 2", migrated(&[2, 3]));
    recording.add("imports", limits::imports(3));
    recording.add("sizes and work", limits::sizes_and_work(3));
    recording.add("many leases", limits::many_leases());
    recording.add("large leases", limits::large_leases());
    recording.add("users and joint writes", limits::users_and_joint_writes(3));
    recording.assert_equals(RELEASED);
}

#[test]
fn the_recording_has_every_refusal_but_those_of_other_versions() {
    let is_recorded = |text: &&str| RELEASED.lines().any(|line| line.ends_with(&format!(": {text}")));
    let others: Vec<&str> = Refusal::ALL.iter().map(|refusal| refusal.text()).filter(|text| !is_recorded(text)).collect();
    let of_earlier_versions = [
        "the size in bytes of all entries in one bucket",
        "the average size in bytes of a bucket",
        "the work of one command (1 per key counted, 33 per key read, 129 per key deleted)",
    ];
    let later_denials =
        [Denial::Sealed, Denial::Program, Denial::NotMigrated, Denial::NotLoaded].map(|denial| Refusal::Denied(denial).text());
    assert_eq!(others, [&of_earlier_versions[..], &[Refusal::PurgedRanges.text()], &later_denials].concat());
}
