//! A program's cluster of the last release upgrades one replica at a time, and then switches its protocol version.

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
    stored.pbft("status --wait-stable");
    assert_eq!(stored.call("balance bob")["result"], "14");
}
