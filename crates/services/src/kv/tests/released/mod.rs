//! Each released version of the store still gives the results and states that its release recorded.
//!
//! Replicas of different builds run side by side during an upgrade, so any difference would split a cluster. If one of these tests
//! fails, put the change behind a new store version. Never change a workload or its recording.

mod accounts;
mod data;
mod limits;
mod organisation;
mod recorder;
mod recording;
mod suspension;
mod version_2;
mod version_3;
mod version_4;
mod version_5;
mod version_6;
mod workloads;
