//! Runs the example programs of the manual against real replicas.

#[allow(dead_code, reason = "the example's `main` is not called")]
#[path = "../../examples/put.rs"]
mod put;
#[allow(dead_code, reason = "the example's `main` is not called")]
#[path = "../../examples/store.rs"]
mod store;

use crate::harness::Network;
use pbft_services::kv::{ActionResult, ResponseBody};
use tokio::runtime::Runtime;

fn the_client_example_reads_what_it_wrote(network: &Network) {
    let result = Runtime::new().unwrap().block_on(put::run(&network.client())).unwrap();
    let ResponseBody::Actions(results) = &result.body else { panic!("{result:?}") };
    let [ActionResult::Range(read)] = results.as_slice() else { panic!("{result:?}") };
    let [entry] = read.entries.as_slice() else { panic!("{result:?}") };
    assert_eq!((&*entry.key, &*entry.value), (&b"colour"[..], &b"from a program"[..]));
}

#[test]
fn the_examples_work() {
    let network = Network::start(None);
    the_store_example_finishes_a_job_and_replays_its_history(&network);
    the_client_example_reads_what_it_wrote(&network);
}

fn the_store_example_finishes_a_job_and_replays_its_history(network: &Network) {
    let mut lines = Vec::new();
    Runtime::new().unwrap().block_on(store::run(&network.client(), |line| lines.push(line))).unwrap();
    // Revision 3 created the lock's key.
    assert_eq!(lines, ["jobs/1 is done", "revision 2: waiting", "revision 4: done"]);
}
