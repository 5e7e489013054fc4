//! Tests history, watches, leases, locks and elections against real replicas, through the commands and through `pbft-kv`.

use crate::background::Background;
use crate::harness::{Network, assert_error, command, eventually};
use pbft_client::ClientHome;
use pbft_kv::{Election, Error, Lease, Lock, Loss, Store, Watch};
use pbft_localnet::Signal;
use pbft_services::kv::{Action, ActionResult, Command, Condition, Cursor, KeyRange, Put, Query, Range, ResponseBody, Transaction};
use rustix::process::{Pid, kill_process};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

/// The output of a command that must succeed.
#[track_caller]
fn text(network: &Network, line: &str) -> String {
    let outcome = network.line(line);
    assert_eq!(outcome.code, 0, "pbft {line}: {outcome:?}");
    outcome.text().to_owned()
}

fn grant(network: &Network, ttl: u64) -> String {
    network.succeed(&format!("lease grant {ttl}"))["lease"].as_str().unwrap().to_owned()
}

fn wait_for_count(network: &Network, prefix: &str, count: u64) {
    eventually("the number of keys", || {
        (network.succeed(&format!("get {prefix} --prefix --count-only"))["count"] == count).then_some(())
    });
}

/// Waits until a process has exited. A zombie has no command line.
fn wait_until_gone(pid: &str) {
    eventually("the process to exit", || fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default().is_empty().then_some(()));
}

#[test]
fn the_store_commands_and_the_library_work_on_a_new_cluster() {
    let network = Network::start(None);
    listings_and_history(&network);
    watches_and_compaction(&network);
    let lease = grant(&network, 5);
    let mut keeper = Background::start(&network, &format!("lease keep-alive {lease}"));
    network.succeed(&format!("put kept 1 --lease {lease}"));
    // On a busy machine, the lease may end before the put.
    eventually("a put under a short lease", || {
        (network.line(&format!("put expiring 1 --lease {}", grant(&network, 4))).code == 0).then_some(())
    });
    puts_and_deletes(&network);
    leases(&network);
    locks_have_one_holder(&network);
    signals_release_a_lock(&network);
    a_lost_lock_stops_its_command(&network);
    elections(&network);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut home = ClientHome::load(network.client()).unwrap();
        home.config.timeout = Duration::from_secs(60);
        let store = Store::new(home.connect().unwrap());
        library_locks(&store).await;
        library_elections(&store).await;
    });

    wait_for_count(&network, "expiring", 0);
    // Six renewals take longer than the time to live.
    assert_eq!(keeper.lines(6)[5], format!("lease {lease} keepalived with TTL(5)"));
    assert_eq!(text(&network, "get kept"), "1");
    network.succeed(&format!("lease revoke {lease}"));
    assert_eq!(keeper.exit_code(), 4);
    ctrl_c_ends_a_listing_whose_reader_has_stalled(&network);
}

fn ctrl_c_ends_a_listing_whose_reader_has_stalled(network: &Network) {
    // Both values exceed a pipe's buffer. The first is printed at the end of a JSON listing, and the second while it runs.
    for (bytes, format) in [(200_000, "table"), (200_000, "json"), (1_200_000, "json")] {
        assert_eq!(network.json_with_input(&["put", "large"], &vec![b'x'; bytes]).0, 0);
        let mut get = command();
        get.args(["get", "large", "--prefix", "-o", format]).env("PBFT_HOME", network.client());
        let mut get = get.stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(get.stdout.take().unwrap());
        output.fill_buf().unwrap();
        kill_process(Pid::from_child(&get), Signal::INT).unwrap();
        assert_eq!(eventually("the listing to end", || get.try_wait().unwrap()).code(), Some(130), "{bytes} bytes as {format}");
    }
}

/// Leaves the store at revision 5.
fn listings_and_history(network: &Network) {
    ["a/1 x", "a/2 y", "b z", "a/1 w"].iter().for_each(|entry| drop(network.succeed(&format!("put {entry}"))));
    for (arguments, expected) in [
        ("a/ --prefix", "a/1\nw\na/2\ny\n"),
        ("a/ --prefix --rev 2", "a/1\nx\n"),
        ("a/1 --rev 4", "x"),
        ("a/2 b", "a/2\ny\n"),
        ("a/2 --from-key --keys-only", "a/2\nb\n"),
        (" --prefix --print-value-only --limit 2", "w\ny\n"),
        (" --from-key --count-only", "3\n"),
        (" --prefix --keys-only --sort-by MODIFY --order DESCEND", "a/1\nb\na/2\n"),
        ("c --prefix", ""),
    ] {
        assert_eq!(text(network, &format!("get {arguments}")), expected, "{arguments}");
    }
    let first = json!({ "key": "a/1", "create_revision": 2, "mod_revision": 5, "version": 2 });
    let listing = json!({ "ok": true, "kvs": [first], "count": 2, "more": true, "revision": 5 });
    assert_eq!(network.succeed("get a/ --prefix --keys-only --limit 1"), listing);
    assert_error(network.json(&["get", "b", "--rev", "3"]), 1, "NoSuchKey");
    network.refuse("get b --rev 6", "FutureRevision");
    assert_error(network.json(&["get", "a", "b", "--prefix"]), 2, "Usage");
}

fn watches_and_compaction(network: &Network) {
    let mut plain = Background::start(network, "watch a/ --prefix --rev 3 --prev-kv");
    let mut future = Background::start(network, "watch a/2 c --rev 6 -o json");
    assert_eq!(text(network, "del a/ --prefix"), "deleted 2; revision 6\n");
    let events = "PUT a/2 y PUT a/1 x a/1 w DELETE a/1 w a/1  DELETE a/2 y a/2 ";
    assert_eq!(plain.lines(18).join(" "), events);
    assert_eq!(future.documents(1), [json!({ "ok": true, "revision": 6, "events": [{ "type": "delete", "key": "a/2" }] })]);
    assert_eq!((plain.end(Signal::INT), future.end(Signal::TERM)), (130, 0));

    // A watch from now on, whose reader goes away after one line.
    let mut watch = command().args(["watch", "b"]).env("PBFT_HOME", network.client()).stdout(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(watch.stdout.take().unwrap());
    let reader = std::thread::spawn(|| output.lines().nth(2).unwrap().unwrap());
    let status = eventually("the watch to end", || {
        network.succeed("put b new");
        watch.try_wait().unwrap()
    });
    assert_eq!((status.code(), reader.join().unwrap().as_str()), (Some(0), "new"));

    assert_eq!(text(network, "compaction 5"), "compacted revision 5\n");
    assert_eq!(text(network, "get a/1 --rev 5"), "w");
    ["get a/1 --rev 4", "watch b --rev 4", "compact 4"].iter().for_each(|line| network.refuse(line, "Compacted"));
    network.refuse("compact 100000", "FutureRevision");
}

fn puts_and_deletes(network: &Network) {
    assert_eq!(network.json_with_input(&["put", "p"], b"\xff\n").0, 0);
    assert_error(network.json_with_input(&["put", "p"], b""), 2, "Usage");
    assert_eq!(network.line("get p").stdout, b"\xff\n");
    assert_eq!(network.succeed("put p 2 --prev-kv")["previous"]["value_base64"], "/wo=");
    network.succeed("put q 3");

    let deleted = network.succeed("del p r --prev-kv");
    assert_eq!((&deleted["deleted"], &deleted["previous"][1]["value"]), (&json!(2), &json!("3")));
    let timestamp = &deleted["timestamp"];
    assert_eq!(network.succeed(&format!("del p r --prev-kv --timestamp {timestamp}")), deleted);
    let client = ClientHome::load(network.client()).unwrap().config.signing_key.public();
    let status = network.succeed(&format!("request status {client} {timestamp}"));
    assert_eq!(status["results"], json!([{ "op": "delete", "revision": deleted["revision"], "deleted": 2 }]));

    assert_eq!(network.succeed("del p --from-key")["deleted"], 0);
    assert_error(network.json(&["del", "p"]), 1, "NoSuchKey");
}

fn leases(network: &Network) {
    let granted = text(network, "lease grant 600");
    let id = granted.strip_prefix("lease ").and_then(|rest| rest.strip_suffix(" granted with TTL(600s)\n")).unwrap();
    network.succeed(&format!("put l 1 --lease={id}"));
    network.succeed("put l 2 --ignore-lease");
    assert_eq!(network.succeed("get l")["lease"], id);
    let described = network.succeed(&format!("lease timetolive {id} --keys"));
    assert_eq!((&described["granted_ttl"], &described["keys"]), (&json!(600), &json!([{ "key": "l" }])));
    assert!((500..=600).contains(&described["ttl"].as_u64().unwrap()), "{described}");
    assert_eq!(text(network, &format!("lease keep-alive --once {id}")), format!("lease {id} keepalived with TTL(600)\n"));
    assert!(text(network, "lease list").lines().any(|line| line == id));

    assert_eq!(text(network, &format!("lease revoke {id}")), format!("lease {id} revoked\n"));
    assert_error(network.json(&["get", "l"]), 1, "NoSuchKey");
    assert_error(network.json(&["lease", "ttl", id]), 1, "NoSuchLease");
    for line in ["put l 1 --lease", "lease revoke", "lease keep-alive"] {
        network.refuse(&format!("{line} {id}"), "NoSuchLease");
    }
    assert_error(network.json(&["lease", "ttl", "xyz"]), 2, "Usage");
}

fn locks_have_one_holder(network: &Network) {
    let script = "echo $PBFT_LOCK_TOKEN >> turns; sleep 0.1; echo $ETCD_LOCK_REV >> turns; echo $ETCD_LOCK_KEY; exit 42";
    let mut holders: Vec<_> = (0..4).map(|_| Background::locked(network, "job --ttl 600", script)).collect();
    for holder in &mut holders {
        assert_eq!(holder.exit_code(), 42);
        assert!(holder.lines(1)[0].starts_with("job/"));
    }
    let turns: Vec<u64> =
        fs::read_to_string(network.folder().join("turns")).unwrap().lines().map(|line| line.parse().unwrap()).collect();
    let (starts, ends): (Vec<u64>, Vec<u64>) = turns.chunks(2).map(|turn| (turn[0], turn[1])).unzip();
    assert!(starts.len() == 4 && starts == ends && starts.is_sorted_by(|one, next| one < next), "{turns:?}");

    assert_eq!(network.line("lock job --ttl 600 ./missing").code, 6);
    assert_eq!(text(network, "get job/ --prefix"), "");
    network.refuse("lock ", "EmptyKey");
}

fn signals_release_a_lock(network: &Network) {
    let mut holder = Background::start(network, "lock door --ttl 600 -o json");
    let held = holder.documents(1).remove(0);
    let key = format!("door/{}", held["lease"].as_str().unwrap().trim_start_matches('0'));
    assert_eq!((&held["key"], &held["token"]), (&json!(key), &network.succeed(&format!("get {key}"))["create_revision"]));

    let mut impatient = Background::locked(network, "door --ttl 600", "echo ran");
    wait_for_count(network, "door/", 2);
    let mut patient = Background::locked(network, "door --ttl 600", "trap 'exit 7' TERM; sleep 600 & echo $!; wait");
    wait_for_count(network, "door/", 3);
    assert_eq!(impatient.end(Signal::TERM), 130, "a command that never ran must not report success");
    assert_eq!(text(network, "get door/ --prefix --count-only"), "2\n");
    assert_eq!(patient.0.log(), "");

    assert_eq!(holder.end(Signal::INT), 130);
    let sleeper = patient.lines(1).remove(0);
    assert_eq!(patient.end(Signal::TERM), 7);
    wait_until_gone(&sleeper);
    assert_eq!(text(network, "get door/ --prefix"), "");
}

fn a_lost_lock_stops_its_command(network: &Network) {
    let mut holder = Background::locked(network, "lost --ttl 600", "sleep 600 & echo $!; wait");
    let sleeper = holder.lines(1).remove(0);
    network.succeed("del lost/ --prefix");
    assert_eq!(holder.exit_code(), 5);
    wait_until_gone(&sleeper);

    let mut killed = Background::locked(network, "killed --ttl 600", "sleep 600 & echo $!; wait");
    let sleeper = killed.lines(1).remove(0);
    killed.0.kill();
    wait_until_gone(&sleeper);
}

fn elections(network: &Network) {
    let observer = Background::start(network, "elect -l chief -o json");
    observer.lines(1);
    let mut first = Background::start(network, "elect chief one --ttl 600");
    assert_eq!(first.lines(2)[1], "one");
    let mut second = Background::start(network, "elect chief two --ttl 600");
    wait_for_count(network, "chief/", 2);
    assert_eq!((second.0.log().as_str(), first.end(Signal::TERM)), ("", 0));
    let key = second.lines(2).remove(0);
    network.succeed(&format!("lease revoke {}", key.strip_prefix("chief/").unwrap()));
    assert_eq!(second.exit_code(), 5);
    let leaders: Value = observer.documents(4).iter().map(|document| document["leader"]["value"].clone()).collect();
    assert_eq!(leaders, json!([null, "one", "two", null]));
}

async fn acquire(store: &Store, name: &str) -> Result<Lock, Error> {
    Lock::acquire(Lease::grant(store, 600).await?, name).await
}

async fn library_locks(store: &Store) {
    let (turns, mut contenders) = (Arc::new(Mutex::new(Vec::new())), JoinSet::new());
    for _ in 0..5 {
        let (store, turns) = (store.clone(), turns.clone());
        contenders.spawn(async move {
            for _ in 0..3 {
                let lock = acquire(&store, "shared").await.unwrap();
                turns.lock().unwrap().push(lock.token());
                assert!(holds(&store, lock.guard()).await);
                turns.lock().unwrap().push(lock.token());
                lock.release().await.unwrap();
            }
        });
    }
    contenders.join_all().await;
    let turns = turns.lock().unwrap().clone();
    assert!(turns.is_sorted() && turns.chunk_by(u64::eq).map(<[u64]>::len).eq([2; 15]), "{turns:?}");

    // A waiter whose key is deleted gives up, and a dropped lock is released.
    let holder = acquire(store, "queue").await.unwrap();
    let mut queue = Watch::new(store, KeyRange::prefix("queue/"), holder.token() + 1);
    let evict = async {
        let keys = KeyRange::key(&*queue.next().await.unwrap().events[0].key);
        store.execute(&Command::Action(Action::Delete { keys, previous: false })).await.unwrap();
    };
    let (evicted, ()) = tokio::join!(acquire(store, "queue"), evict);
    assert!(matches!(evicted, Err(Error::Lost(Loss::Ended))));
    let stale = holder.guard();
    drop(holder);
    let next = acquire(store, "queue").await.unwrap();
    assert_eq!((holds(store, stale).await, holds(store, next.guard()).await), (false, true));
    assert_eq!(store.range(Range::new(KeyRange::prefix("queue/"))).await.unwrap().count, 1);
}

async fn holds(store: &Store, condition: Condition) -> bool {
    let transaction =
        Transaction { conditions: vec![condition], success: vec![Action::Put(Put::new("fenced", ""))], failure: vec![] };
    let ResponseBody::Actions(results) = store.execute(&Command::Transaction(vec![transaction])).await.unwrap().body else {
        panic!()
    };
    matches!(results[0], ActionResult::Transaction { succeeded: true, .. })
}

async fn library_elections(store: &Store) {
    let election = Election::new(store, "board");
    let mut observer = election.observe();
    assert_eq!(observer.next().await.unwrap(), None);
    let first = election.campaign(Lease::grant(store, 600).await.unwrap(), "a").await.unwrap();
    first.proclaim("b").await.unwrap();
    assert_eq!(election.leader().await.unwrap().unwrap().create_revision, first.lock().token());
    first.resign().await.unwrap();
    let second = election.campaign(Lease::grant(store, 600).await.unwrap(), "c").await.unwrap();
    for expected in [Some(b"a"), Some(b"b"), None, Some(b"c")] {
        assert_eq!(observer.next().await.unwrap().map(|leader| leader.value.to_vec()), expected.map(|value| value.to_vec()));
    }

    // An observer whose position is compacted continues with the current state.
    second.proclaim("skipped").await.unwrap();
    let revision = store.execute(&Command::Revoke { id: second.lock().lease().id() }).await.unwrap().revision;
    store.execute(&Command::Compact { revision }).await.unwrap();
    assert_eq!(observer.next().await.unwrap(), None);
    assert_eq!(second.lost().await, Loss::Ended);
    assert!(matches!(second.proclaim("d").await, Err(Error::Lost(Loss::Ended))));
}

/// The liar votes correctly, so the three replicas that outlive the primary are a quorum, and only two of them answer truthfully.
#[test]
fn a_watch_and_a_lock_survive_a_liar_and_a_dead_primary_and_a_holder_stops_without_a_quorum() {
    let mut network = Network::start(None);
    network.restart_as(2, "wrong-replier");
    network.succeed("status --wait-stable");
    let watch = Background::start(&network, "watch w --rev 1 -o json");
    let mut holder = Background::start(&network, "lock survivor --ttl 600");
    holder.lines(2);
    let mut expected = Vec::new();
    for version in 1..=10 {
        if version == 6 {
            network.kill(0);
        }
        let revision = network.succeed(&format!("put w {version}"))["revision"].clone();
        let event = json!({
            "type": "put", "key": "w", "value": version.to_string(), "create_revision": 3, "mod_revision": revision, "version": version,
        });
        expected.push(json!({ "ok": true, "revision": revision, "events": [event] }));
    }
    assert_eq!(watch.documents(10), expected);
    assert_eq!(holder.end(Signal::TERM), 0);

    // The command ignores SIGTERM. On a busy machine, the lease may end before it has started.
    let started = (0..5).find_map(|_| {
        let holder = Background::locked(&network, "survivor --ttl 4", "trap '' TERM; echo $$; exec sleep 600");
        let first_line = holder.lines(1).remove(0);
        first_line.parse::<u32>().is_ok().then_some((holder, first_line))
    });
    let (mut holder, sleeper) = started.expect("the command never started");
    network.kill(1);
    assert_eq!(holder.exit_code(), 5);
    assert!(holder.lines(2)[1].contains("acknowledged no renewal"), "{}", holder.0.log());
    wait_until_gone(&sleeper);
}

#[test]
fn a_store_of_version_1_serves_the_released_forms_and_names_the_remedy_for_the_others() {
    let network = Network::start_with_store(None, 1);
    assert_eq!(network.json_with_input(&["put", "a"], b"1").0, 0);
    assert_eq!((text(&network, "get a"), text(&network, "del a")), ("1".into(), "deleted; revision 3\n".into()));
    let lines = "get a --prefix,get a --rev 2,del a b,put a 1 --lease 1,watch a,compact 2,lease list,lock a,elect a b,elect -l a";
    lines.split(',').for_each(|line| network.refuse(line, "OldStoreVersion"));
    assert!(network.line("lease grant 5").stderr.contains("pbft change version --service-version 7"));
}

#[test]
fn r26_an_operator_gets_no_events() {
    let network = Network::start(None);
    network.succeed("put secret value");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let operator = pbft_client::Client::open(network.folder().join("net/operator")).unwrap();
        let question = Query::Events(Cursor { revision: 2, index: 0 }).encode();
        let mut answers = operator.query_service(question).await.unwrap();
        for _ in 0..4 {
            assert_eq!(answers.next().await.map(|(_, answer)| answer.len()), Some(0));
        }
        assert!(matches!(Store::new(operator).feed(2).next().await, Err(Error::Client(_))));
    });
}
