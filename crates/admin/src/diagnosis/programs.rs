//! Compares the builds of the replicas' programs.

use crate::diagnosis::doctor::observation::name_replicas;
use crate::diagnosis::observer::Programs;
use pbft_message::ReplicaId;
use pbft_text::escape;
use std::collections::BTreeMap;

/// A correct replica reports no longer build.
const MAX_BUILD_CHARS: usize = 128;

/// One phrase for each build that a program names, such as `build 1f3a at replicas 0 and 1`.
pub fn describe_builds(programs: &Programs) -> Vec<String> {
    let mut builds: BTreeMap<&str, Vec<ReplicaId>> = BTreeMap::new();
    for (replica, program) in programs {
        if let Some(build) = &program.build {
            builds.entry(build).or_default().push(*replica);
        }
    }
    let shown = |build: &str| escape(&build.chars().take(MAX_BUILD_CHARS).collect::<String>());
    builds.into_iter().map(|(build, replicas)| format!("build {} at {}", shown(build), name_replicas(replicas))).collect()
}
