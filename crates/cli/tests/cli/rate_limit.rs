//! Tests that the tools get their answers from replicas that drop queries at the client's rate limit.

use crate::harness::Network;
use futures_util::future::join_all;
use pbft_client::Client;
use pbft_toolkit::observer::Observer;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(120);
/// Twice the burst that the lowest rate allows.
const QUERIES: usize = 20;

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
