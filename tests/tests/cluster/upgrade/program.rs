//! A program's cluster of the last release upgrades one replica at a time, switches its protocol version, and migrates.

use super::released;
use crate::stored_data::Stored;
use pbft_localnet::Process;

#[test]
#[ignore = "needs the programs of a release"]
fn r40_a_programs_cluster_upgrades_one_replica_at_a_time() {
    let stored = Stored::unpack("85507981", "consortium");
    let homes = [0, 1, 2, 3].map(|id| format!("net/replica-{id}"));
    let start_released = |home: &String| {
        let home = stored.folder.join(home);
        Process::spawn(released("pbftd").args(["start", "--home"]).arg(&home), home.join("released.log")).unwrap()
    };
    let mut replicas = homes.each_ref().map(start_released);
    let pay = || assert_eq!(stored.call("pay bob 1")["result"], "paid");
    for (replica, home) in replicas.iter_mut().zip(&homes) {
        pay();
        replica.kill();
        pay();
        *replica = stored.start_home(home);
        // This fails unless the replicas of both builds certify the same state.
        stored.pbft("status --wait-stable");
    }
    stored.agree("change version --protocol-version 4");
    pay();
    stored.agree("change call-time 5s");
    pay();
    stored.pbft("status --wait-stable");
    assert_eq!(stored.call("balance bob")["result"], "15");
    // The release's own tool still calls and reads.
    for (arguments, result) in [(&["pay bob 1"][..], "paid\n"), (&["--read", "balance bob"], "16\n")] {
        let output = released("pbft").args(["call", "--home", "net/client-0"]).args(arguments).current_dir(&stored.folder).output();
        assert_eq!(String::from_utf8_lossy(&output.unwrap().stdout), result);
    }
}
