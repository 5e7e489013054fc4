//! The programs of a release together with this build. `.ci/deep upgrade` builds each release and sets `PBFT_RELEASED`.

mod program;
mod restart;
mod rolling;

use pbft_tests::Plan;
use std::path::Path;
use std::process::Command;

/// A program of the release.
fn released(program: &str) -> Command {
    let folder = std::env::var("PBFT_RELEASED").expect("PBFT_RELEASED must name the release's build; run `.ci/deep upgrade`");
    Command::new(Path::new(&folder).join(program))
}

/// Runs a command that must succeed, and returns its standard output.
fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Four replicas with the newest store and protocol that the release can run. Its newest wire version tells which those are.
fn released_plan() -> Plan {
    let versions: serde_json::Value = serde_json::from_str(&stdout(released("pbft").args(["version", "-o", "json"]))).unwrap();
    match versions["wire_versions"][1].as_u64().unwrap() {
        ..4 => Plan { store_version: 1, protocol_version: 1, ..Plan::of(4) },
        4..6 => Plan { store_version: 2, protocol_version: 1, ..Plan::of(4) },
        6 => Plan { store_version: 3, protocol_version: 2, ..Plan::of(4) },
        7 => Plan { store_version: 4, protocol_version: 2, ..Plan::of(4) },
        8 => Plan { store_version: 5, protocol_version: 2, ..Plan::of(4) },
        9.. => Plan { store_version: 6, protocol_version: 3, ..Plan::of(4) },
    }
}
