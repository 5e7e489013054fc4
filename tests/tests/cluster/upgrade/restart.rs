//! A release that shares no wire version with this build: its cluster stops, and starts on this build.

use super::{released, released_plan, stdout};
use pbft_tests::{Network, pbft};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs of a release"]
async fn an_older_cluster_is_refused_with_advice_and_restarts_on_this_build_with_its_data() {
    let mut network = Network::new(&released_plan()).await;
    for id in network.ids() {
        network.spawn(id, released("pbftd").arg("start"));
    }
    let home = network.client_home(0);
    stdout(released("pbft").args(["put", "key", "value", "--timeout=90s"]).env("PBFT_HOME", &home));
    let mut get = pbft();
    get.args(["get", "key", "--timeout=90s"]).env("PBFT_HOME", &home);

    let refused = get.output().unwrap();
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("stop the whole cluster and start it on the new build"),
        "{refused:?}"
    );

    for id in network.ids() {
        network.kill(id);
    }
    for id in network.ids() {
        network.start(id);
    }
    assert_eq!(stdout(&mut get), "value");
}
