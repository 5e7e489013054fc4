//! Unordered reads against real replicas (R21).

use crate::{NEVER, plan_with_timeout, replica};
use pbft_client::Client;
use pbft_kv::Store;
use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, KeyRange, KvResult, Operation, Range, Response, ResponseBody, StepResult, Transaction,
};
use pbft_tests::{Network, Plan, eventually, get_command, put_command};

fn value(result: &Blob) -> u64 {
    let ResponseBody::Actions(results) = Response::decode(result).unwrap().body else { panic!("{result:?}") };
    let [ActionResult::Range(found)] = results.as_slice() else { panic!("{results:?}") };
    u64::from_le_bytes((*found.entries[0].value).try_into().unwrap())
}

async fn put(client: &Client, number: u64) {
    client.operation(put_command("key", number.to_le_bytes())).await.unwrap();
}

/// The value and the revision, once a read succeeds without ordering.
async fn read_unordered(client: &Client) -> (u64, u64) {
    let read = async || client.try_read_with_revision(get_command("key")).await;
    let (result, revision) = eventually("an unordered read succeeds", read).await;
    (value(&result), revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn r21_reads_are_not_ordered_and_need_a_quorum_and_a_client() {
    let mut network = Network::started(&plan_with_timeout(NEVER)).await;
    let (writer, reader) = (network.client(0), network.client(1));
    // A quorum could answer every read without replica 0, whose metrics are checked below.
    eventually("the reader is connected", async || (reader.connected().len() == 4).then_some(())).await;
    put(&writer, 7).await;
    for _ in 0..20 {
        assert_eq!(read_unordered(&reader).await, (7, 2));
    }
    let read_operation = async || reader.try_read_with_revision(Operation::get("key").encode()).await;
    let (result, revision) = eventually("an operation is read without ordering", read_operation).await;
    let Ok(KvResult::Step(StepResult::Get { entry: Some(entry), .. })) = KvResult::decode(&result) else { panic!("{result:?}") };
    assert_eq!(*entry.value, 7_u64.to_le_bytes());
    assert_eq!(revision, 2);
    let has_read = |metrics: &pbft_tests::Samples| metrics.of("pbft_unordered_reads_total") > 0.0;
    let metrics = network.wait_for_metrics(replica(0), "it has answered reads", has_read).await;
    assert_eq!(metrics.of("pbft_requests_executed_total"), 1.0);

    let write = put_command("key", 8_u64.to_le_bytes());
    assert_eq!(reader.try_read_with_revision(write).await, None);
    let operator = Client::open(network.operator_home()).unwrap();
    eventually("the operator is connected", async || (operator.connected().len() == 4).then_some(())).await;
    assert_eq!(operator.try_read_with_revision(get_command("key")).await, None);

    network.kill(replica(3));
    assert_eq!(read_unordered(&reader).await, (7, 2));
    network.kill(replica(2));
    assert_eq!(reader.try_read_with_revision(get_command("key")).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn r34_large_gets_and_transactions_are_not_ordered() {
    let network = Network::started(&plan_with_timeout(NEVER)).await;
    let store = Store::new(network.client(0));
    let large = vec![7; 1_000_000];
    store.put("large", &large).await.unwrap();
    let get = Action::Range(Range::new(KeyRange::key("large")));
    let transaction = Transaction { success: vec![get.clone(), get.clone()], ..Transaction::default() };
    let next_sequence = async || store.client().operation(Command::Status.encode()).await.unwrap().sequence.0;
    for command in [Command::Action(get), Command::Transaction(vec![transaction])] {
        let ordered = Response::decode(&store.client().operation(command.encode()).await.unwrap().result).unwrap();
        // A read that a loaded machine answers late is ordered, so one attempt may fail.
        let read_between_requests = async || {
            let before = next_sequence().await;
            assert!(store.execute(&command).await.unwrap() == ordered);
            (next_sequence().await == before + 1).then_some(())
        };
        eventually("a large read takes no sequence number", read_between_requests).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long scenario"]
async fn r21_a_read_sees_every_completed_write_despite_a_liar_and_a_lagging_replica() {
    let mut network = Network::new(&Plan::of(4)).await;
    network.others(replica(3)).into_iter().for_each(|id| network.start(id));
    network.start_byzantine(replica(3), "wrong-replier");
    network.wait_for_connections().await;
    let (writer, reader) = (network.client(0), network.client(1));
    let writing_store = Store::new(writer.clone());
    let reading_store = Store::new(reader.clone());
    for number in 1..=60 {
        match number % 20 {
            5 => network.pause(replica(2)),
            10 => network.resume(replica(2)),
            _ => {}
        }
        put(&writer, number).await;
        assert_eq!(value(&reader.read(get_command("key")).await.unwrap()), number);
        // A grant leaves the revision alone, so a stale list of leases has the current revision.
        writing_store.grant(0, 3600).await.unwrap();
        let (leases, revision) = reading_store.leases().await.unwrap();
        assert_eq!((leases.len() as u64, revision), (number, number + 1));
        assert_eq!(reading_store.revision().await.unwrap(), number + 1);
    }
    assert_eq!(read_unordered(&reader).await, (60, 61));
}

#[tokio::test(flavor = "multi_thread")]
async fn r21_the_status_and_a_time_to_live_are_not_ordered_but_a_health_check_is() {
    let network = Network::started(&plan_with_timeout(NEVER)).await;
    let store = Store::new(network.client(0));
    store.grant(7, 600).await.unwrap();
    let next_sequence = async || store.client().operation(Command::Status.encode()).await.unwrap().sequence.0;
    // The first time to live is ordered, and so is a read that a loaded machine answers late.
    let read_between_requests = async || {
        let before = next_sequence().await;
        assert_eq!(store.revision().await.unwrap(), 1);
        assert_eq!(store.leases().await.unwrap(), (vec![7], 1));
        let (lease, _) = store.time_to_live(7, false).await.unwrap();
        assert!((300..=600).contains(&lease.ttl), "{lease:?}");
        (next_sequence().await == before + 1).then_some(())
    };
    eventually("reports take no sequence number", read_between_requests).await;

    let before = next_sequence().await;
    store.ordered_status().await.unwrap();
    assert!(next_sequence().await > before + 1);

    let before = next_sequence().await;
    assert_eq!(store.ordered_time_to_live(7).await.unwrap().granted_ttl, 600);
    assert!(next_sequence().await > before + 1);
}
