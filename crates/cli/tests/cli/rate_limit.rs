//! Tests that the tools get their answers from replicas that drop queries at the client's rate limit.

use crate::epochs::{new_replica, wait_for_epoch};
use crate::harness::Network;
use futures_util::future::join_all;
use pbft_admin::diagnosis::observer::{Observer, QUERY_TIMEOUT};
use pbft_client::Client;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(120);
/// Twice the burst that the lowest rate allows.
const QUERIES: usize = 20;
/// Just above that burst. Answers with evidence are charged by size, and their repetitions come late.
const EVIDENCE_QUERIES: usize = 12;

#[test]
fn r19_queries_beyond_a_clients_rate_are_answered_after_a_repetition() {
    let mut network = Network::start(None);
    network.kill_all();
    (0..4).for_each(|replica| network.configure(replica, |config| config.limits.client_requests_per_second = 10));
    network.restart_all();

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::open(network.client()).unwrap();
        client.wait_for_quorum(LONG).await.unwrap();
        let reports = join_all((0..QUERIES).map(|_| client.prompt_reports(LONG))).await;
        let has_quorum = reports.iter().map(|reports| reports.iter().filter(|(_, report)| report.is_some()).count() >= 3);
        assert_eq!(Vec::from_iter(has_quorum), [true; QUERIES]);

        let observer = Observer::of_client(client, Vec::new(), LONG);
        let claims = join_all((0..QUERIES).map(|_| observer.accounts(LONG))).await;
        assert_eq!(Vec::from_iter(claims.iter().map(|claims| claims.len())), [3; QUERIES]);
    });
}

#[test]
#[ignore = "a long scenario"]
fn r19_a_liar_of_an_earlier_epoch_is_reported_beyond_a_clients_rate() {
    let mut network = Network::start(Some("equivocate"));
    network.succeed("put a 1");
    network.wait_until_all_hold_the_evidence();
    let address = new_replica(&network, "new");
    network.succeed(&format!("member replace 0 --with new.toml --address {address} --home net/operator"));
    network.start_home("new");
    wait_for_epoch(&network, 1, 4);
    network.kill_all();
    for replica in 1..4 {
        network.configure(replica, |config| config.limits.client_requests_per_second = 10);
        network.restart(replica);
    }

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let observer = Observer::of_client(Client::open(network.client()).unwrap(), Vec::new(), LONG);
        observer.confirm_epoch().await.unwrap();
        let found = join_all((0..EVIDENCE_QUERIES).map(|_| observer.earlier_liars(QUERY_TIMEOUT))).await;
        let epochs = found.iter().map(|liars| Vec::from_iter(liars.iter().map(|liar| liar.epoch.0)));
        assert_eq!(Vec::from_iter(epochs), [[0]; EVIDENCE_QUERIES]);
    });
}
