//! Programs that use the clock or hang: the diagnosis, and the way back to a working cluster.

use crate::harness::{Network, assert_contains, eventually, path, pbft};
use crate::program::python;
use pbft_node::{Home, withdraw_checkpoints};
use serde_json::Value;
use std::fs;
use tempfile::TempDir;

/// A program that counts its calls `stamp`, and writes the expression `STAMP` for each.
const PROGRAM: &str = r#"
import time
from pbft import serve

def execute(state, call):
    if call.operation == "stamp":
        state["count"] = str(int(state.get("count", "0")) + 1)
        state["stamp"] = str(STAMP)
    return state.get("count", "0")

serve("stamps", execute)
"#;
const DAYS_AFTER_THE_CALL: &str = "int(time.time() - call.time / 1e6 + 3600) // 86400";

struct Stamps {
    network: Network,
    scripts: TempDir,
}

impl Stamps {
    fn start(stamp: &str) -> Self {
        let scripts = tempfile::tempdir().unwrap();
        let script = scripts.path().join("stamps.py");
        fs::write(&script, PROGRAM.replace("STAMP", stamp)).unwrap();
        Self { network: Network::start_with(None, &["--service", &python(&script)]), scripts }
    }

    /// Gives a replica a program of its own, from its next start.
    fn set_program(&self, replica: usize, stamp: &str) {
        let name = format!("stamps-{replica}.py");
        fs::write(self.scripts.path().join(&name), PROGRAM.replace("STAMP", stamp)).unwrap();
        let config = self.network.home(replica).join("config.toml");
        fs::write(&config, fs::read_to_string(&config).unwrap().replace("stamps.py", &name)).unwrap();
    }

    fn correct(&mut self, replica: usize, stamp: &str) {
        self.network.kill(replica);
        self.set_program(replica, stamp);
        withdraw_checkpoints(&Home::load(&self.network.home(replica)).unwrap()).unwrap();
        self.network.restart(replica);
    }

    fn finding(&self, code: &str) -> Value {
        eventually(code, || {
            let (_, diagnosis) = self.network.json(&["doctor"]);
            diagnosis["findings"].as_array()?.iter().find(|finding| finding["code"] == code).cloned()
        })
    }

    /// The lines of `pbft service batch` after the heading and the call.
    fn batch(&self, replica: usize, sequence: &Value) -> Vec<String> {
        let home = self.network.home(replica);
        let printed = pbft(&["service", "batch", &sequence.to_string(), "--home", path(&home)]);
        assert_eq!(printed.code, 0, "{printed:?}");
        printed.text().lines().skip(2).map(str::to_owned).collect()
    }

    fn assert_continues_at(&self, count: u64) {
        assert_eq!(self.network.succeed("call stamp --timeout 60s")["result"], count.to_string());
        self.network.succeed("status --wait-stable --timeout 60s");
        eventually("a healthy cluster", || (self.network.json(&["doctor"]).0 == 0).then_some(()));
        for replica in 0..4 {
            let metrics = self.network.metrics(replica);
            assert!(metrics.lines().filter(|line| line.contains("two_checkpoints")).all(|line| line.ends_with(" 0")), "{metrics}");
        }
    }
}

#[test]
#[ignore = "a long scenario"]
fn r09_a_replica_whose_program_reads_another_clock_is_named_and_corrected() {
    let mut stamps = Stamps::start(DAYS_AFTER_THE_CALL);
    stamps.set_program(3, &DAYS_AFTER_THE_CALL.replace("time.time()", "time.time() + 86400"));
    stamps.network.restart(3);
    stamps.network.wait_for_connections();
    let sequence = stamps.network.succeed("call stamp")["sequence"].clone();
    assert_eq!(stamps.finding("Halted")["replica"], 3);
    let expected = format!("replica 3 reports other writes than replicas 0, 1 and 2, first for batch {sequence}");
    assert_eq!(stamps.finding("BatchesDiffer")["message"], expected);
    assert_eq!(stamps.batch(0, &sequence), [r#"  ok "1""#, r#"write "count" "1""#, r#"write "stamp" "0""#]);
    assert_eq!(stamps.batch(3, &sequence)[2], r#"write "stamp" "1""#);

    assert_eq!(stamps.network.succeed("call stamp")["result"], "2");
    stamps.correct(3, "0");
    stamps.assert_continues_at(3);
    assert_eq!(stamps.batch(3, &sequence)[2], r#"write "stamp" "1""#, "the replay does not replace the first execution");
}

#[test]
#[ignore = "a long scenario"]
fn r09_a_cluster_that_stalls_on_the_clock_continues_with_the_corrected_program_and_loses_no_call() {
    let mut stamps = Stamps::start("time.time_ns()");
    stamps.network.succeed("call count");
    stamps.network.succeed("status --wait-stable --timeout 60s");
    let sequence = stamps.network.succeed("call stamp")["sequence"].clone();
    let expected = format!(
        "the service is not deterministic: batch {sequence} is the first whose writes differ between these groups: replica 0; \
         replica 1; replica 2; replica 3"
    );
    assert_eq!(stamps.finding("BatchesDiffer")["message"], expected);
    let [one, other] = [0, 1].map(|replica| stamps.batch(replica, &sequence));
    assert_eq!((one[..2] == other[..2], one[2] == other[2]), (true, false));

    // The primary pads the log to a checkpoint after each call, until the log is full and a call stays unordered.
    let mut accepted = 1;
    while stamps.network.json(&["call", "stamp", "--timeout", "5s"]).0 == 0 {
        accepted += 1;
        stamps.network.json(&["status", "--wait-stable", "--timeout", "1s"]);
    }
    stamps.network.kill_all();
    (0..4).for_each(|replica| stamps.correct(replica, "call.time"));
    stamps.assert_continues_at(accepted + 1);
}

#[test]
#[ignore = "a long scenario"]
fn a_program_that_hangs_is_named_and_costs_only_its_replica() {
    let mut stamps = Stamps::start("0");
    stamps.set_program(3, "time.sleep(3600)");
    stamps.network.restart(3);
    stamps.network.wait_for_connections();
    assert_eq!(stamps.network.succeed("call stamp --timeout 60s")["result"], "1");
    let finding = stamps.finding("ProgramHangs");
    assert_eq!(finding["severity"], "critical");
    assert_eq!(finding["replica"], 3);
    assert_contains(finding["message"].as_str().unwrap(), "for its program, which hangs after batch");

    assert_eq!(stamps.network.succeed("call stamp --timeout 60s")["result"], "2");
    let (_, diagnosis) = stamps.network.json(&["doctor"]);
    let hanging = diagnosis["findings"].as_array().unwrap().iter().filter(|finding| finding["code"] == "ProgramHangs");
    assert_eq!(hanging.map(|finding| &finding["replica"]).collect::<Vec<_>>(), [3]);

    stamps.set_program(3, "0");
    stamps.network.restart(3);
    stamps.assert_continues_at(3);
}
