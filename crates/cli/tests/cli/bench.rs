//! Tests `pbft bench`: it reports all its figures and its requests are answered. The tests set no performance targets.

use crate::gateway::http::Gateway;
use crate::harness::{Network, Outcome, command, eventually, path, pbft};
use serde_json::Value;

/// Arguments for a short run under light load.
const SMALL: [&str; 7] = ["bench", "--in-flight", "8", "--warmup", "100ms", "-o", "json"];

fn bench(arguments: &[&str]) -> Outcome {
    pbft(&[&SMALL, arguments].concat())
}

fn figures(arguments: &[&str]) -> Value {
    measure(|duration| bench(&[arguments, &["--duration", duration]].concat()))
}

/// Calls `run` with ever longer durations until every client gets an answer at every level. A busy machine may need more time.
fn measure(run: impl Fn(&str) -> Outcome) -> Value {
    let is_answered = |level: &Value| level["operations"].as_u64() > Some(0) && level["least_client_share"] != 0.0;
    let is_complete = |outcome: &Outcome| {
        let found = outcome.json();
        found["levels"].as_array().map_or(is_answered(&found), |levels| levels.iter().all(is_answered))
    };
    let outcome = ["1s", "4s"].into_iter().map(&run).find(is_complete).unwrap_or_else(|| run("16s"));
    assert_eq!(outcome.code, 0, "{outcome:?}");
    outcome.json()
}

/// Asserts that requests were answered, that none failed, and that the latency percentiles ascend.
fn check_answers(found: &Value) {
    assert!(found["throughput_ops_per_s"].as_f64().unwrap() > 0.0, "{found}");
    assert_eq!((&found["ok"], &found["errors"]), (&Value::from(true), &Value::from(0)), "{found}");
    let latency = ["p50", "p90", "p99", "p999", "max"].map(|name| found["latency_ms"][name].as_f64().unwrap());
    assert!(latency[0] > 0.0 && latency.is_sorted(), "{found}");
}

#[test]
fn a_short_run_yields_the_documented_figures() {
    let found = figures(&["--clients", "2", "--keys", "100"]);
    check_answers(&found);
    for of in ["client", "replica", "total"] {
        assert!(found["cpu_us_per_op"][of].as_f64().unwrap() > 0.0, "{of}: {found}");
    }
    for figure in ["floor_fraction", "rss_mb", "mean_ops_per_request", "requests_per_batch"] {
        assert!(found[figure].as_f64().unwrap() > 0.0, "{figure}: {found}");
    }
    // Only root may read that figure of a replica.
    assert!(found["written_bytes_per_op"].as_f64().is_none_or(|bytes| bytes > 0.0), "{found}");
    for figure in ["fsyncs_per_op", "journal_bytes_per_op", "sent_bytes_per_op", "least_client_share", "base_timeout_ms"] {
        assert!(found[figure].as_f64().unwrap() > 0.0, "{figure}: {found}");
    }
    assert_eq!((&found["floor"]["keys"], &found["unanswered"]), (&Value::from(2), &Value::Null));
    let roles: Vec<&str> = found["by_replica"].as_array().unwrap().iter().map(|of| of["role"].as_str().unwrap()).collect();
    // On a busy machine, the run is repeated for longer than a turn.
    if found["cpu_us_per_op"]["primary"].is_null() {
        assert!(found["view"].as_u64() > Some(0), "{found}");
        assert_eq!(roles, ["varying"; 4]);
    } else {
        let primary = found["view"].as_u64().unwrap() % 4;
        assert_eq!(roles, [0, 1, 2, 3].map(|replica| if replica == primary { "primary" } else { "backup" }));
    }
}

#[test]
#[ignore = "a long scenario"]
fn a_fill_writes_each_key_once_and_can_be_skipped_for_reads() {
    let network = Network::start(None);
    let run = |options: &str| network.succeed(&format!("bench --home net/client-1 --keys 300 --reads 100 --warmup 0s {options}"));
    assert!(run("--fill --duration 2s")["fill"]["keys_per_s"].as_f64().unwrap() > 0.0);
    let again = run("--fill=false --duration 2s");
    assert_eq!((&again["fill"], &again["errors"]), (&Value::Null, &Value::from(0)));
    assert_eq!(network.succeed("del key- --prefix")["deleted"], 300);
    assert_eq!(network.succeed("put last 1")["revision"], 303);
}

#[test]
fn a_cluster_with_store_version_1_is_measured_with_operations() {
    let network = Network::start_with_store(None, 1);
    let home = network.client();
    let found = measure(|duration| bench(&["--home", path(&home), "--keys", "20", "--reads", "50", "--duration", duration]));
    check_answers(&found);
}

#[test]
#[ignore = "a long scenario"]
fn a_byzantine_replica_is_labelled_and_ops_per_request_and_latency_are_respected() {
    let arguments =
        ["--clients", "1", "--service", "null", "--durability", "memory", "--ops-per-request", "4", "--byzantine", "3=mute"];
    let found = figures(&[&arguments[..], &["--latency", "4ms"]].concat());
    assert!(found["latency_ms"]["p50"].as_f64().unwrap() >= 9.9 && found["traffic"]["moved_bytes"].as_u64() > Some(0), "{found}");
    assert_eq!(found["traffic"]["necessary_bytes"], found["operations"].as_u64().unwrap() * 100 * 3);
    check_answers(&found);
    assert_eq!((&found["ops_per_request"], &found["mean_ops_per_request"]), (&Value::from(4), &Value::from(4.0)));
    assert_eq!(found["operations"].as_u64().unwrap() % 4, 0, "{found}");
    assert_eq!(found["service"], "null");
    assert!(found["by_replica"][3]["role"].as_str().unwrap().ends_with(", mute"), "{found}");
}

#[test]
#[ignore = "a long scenario"]
fn an_impaired_replica_is_dead_or_needed_from_afar() {
    let dead = figures(&["--clients", "1", "--impair", "dead"]);
    check_answers(&dead);
    assert_eq!(dead["unreachable"], serde_json::json!([3]));
    // With another replica mute, every quorum needs the distant one.
    let far = figures(&["--clients", "1", "--impair", "far", "--byzantine", "2=mute"]);
    assert!(far["latency_ms"]["p50"].as_f64().unwrap() >= 49.9, "{far}");
}

#[test]
fn an_existing_cluster_is_measured_at_a_fixed_rate() {
    let mut network = Network::start(None);
    // With a replica down, each status query takes seconds. That time must not count towards the measurement.
    network.kill(3);
    let homes = [0, 1].map(|client| network.folder().join(format!("net/client-{client}")));
    let [one, other] = homes.each_ref().map(|home| path(home));
    let mut bench = command();
    bench.args(["bench", "--home", one, "--home", other, "--rate", "5000", "--in-flight", "1"]);
    bench.args(["--warmup", "100ms", "--duration", "3s", "-o", "json"]);
    // No replica is started, so the temporary directory is not needed.
    bench.env("TMPDIR", "/nowhere");
    // A stall of the machine distorts the counts of a run, but must not cause errors.
    let found = eventually("a run that keeps to its rate, with one operation in each request", || {
        let found = Outcome::from(bench.output().unwrap()).json();
        println!("{found}");
        assert_eq!(found["errors"], 0);
        let [time, answered, unanswered] = ["duration_s", "operations", "unanswered"].map(|name| found[name].as_f64().unwrap());
        let mean = found["mean_ops_per_request"].as_f64()?;
        let keeps_rate = answered + unanswered < 5000.0 * (time + 1.0);
        (answered > 0.0 && keeps_rate && (0.9..1.1).contains(&mean)).then_some(found)
    });
    check_answers(&found);
    assert_eq!((&found["clients"], &found["rate"], &found["service"]), (&2.into(), &5000.0.into(), &"kv".into()));
    assert_eq!(found["unreachable"], serde_json::json!([3]));
    let cpu = &found["cpu_us_per_op"];
    assert!(cpu["client"].is_f64(), "{found}");
    for of_replicas in [&cpu["replica"], &cpu["total"], &found["rss_mb"], &found["floor"], &found["floor_fraction"]] {
        assert_eq!(of_replicas, &Value::Null, "{found}");
    }
}

#[test]
#[ignore = "a long scenario"]
fn a_sweep_measures_and_plots_each_level() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("curve.svg");
    let arguments = ["--clients", "1", "--in-flight", "3", "--sweep", "--plot", path(&file)];
    let found =
        measure(|duration| pbft(&[&["bench", "--warmup", "100ms", "--duration", duration, "-o", "json"][..], &arguments].concat()));
    let levels = found["levels"].as_array().unwrap();
    assert_eq!(levels.iter().map(|level| level["in_flight"].as_u64().unwrap()).collect::<Vec<_>>(), [1, 2, 3]);
    levels.iter().for_each(check_answers);
    assert_eq!(found["plot"], path(&file));
    assert!(std::fs::read_to_string(&file).unwrap().contains("4 replicas, 1 clients"));
}

#[test]
#[ignore = "a long scenario"]
fn the_wide_area_table_measures_puts_and_catching_up_over_emulated_links() {
    let link = ["--replicas", "4", "--latency", "20ms", "--loss", "0.5", "--bandwidth", "400Mbit"];
    let outcome = pbft(&[&["bench", "--wide-area", "--backlog", "1", "-o", "json"][..], &link].concat());
    assert_eq!(outcome.code, 0, "{outcome:?}");
    let found = outcome.json();
    let [row] = &found["rows"].as_array().unwrap()[..] else { panic!("{found}") };
    assert_eq!(row["link"], serde_json::json!({ "latency_ms": 20.0, "loss_percent": 0.5, "bandwidth_bytes_per_s": 50_000_000 }));
    assert_eq!((&found["profile"], &row["errors"], &row["message_delays_ms"]), (&"wan".into(), &0.into(), &50.0.into()));
    assert!(row["small_put_ms"].as_f64().unwrap() >= 50.0, "the client's link is emulated too: {found}");
    assert_eq!(row["traffic"]["necessary_bytes"], 9_000_000);
    assert!(row["traffic"]["moved_bytes"].as_u64().unwrap() > 0 && row["catch_up"]["ratio"].as_f64().unwrap() > 0.0, "{found}");
    assert!(row["catch_up"]["stream_mb_per_s"].as_f64().unwrap() < 50.0, "{found}");
}

#[test]
#[ignore = "a long scenario"]
fn the_floor_option_measures_the_machine() {
    let outcome = pbft(&["bench", "--floor", "-o", "json"]);
    assert_eq!(outcome.code, 0, "{outcome:?}");
    let found = outcome.json();
    assert!(found["fsyncs_per_s"].as_f64().unwrap() > 0.0, "{found}");
    assert!(found["signatures"].as_array().unwrap().iter().all(|cost| cost["verify_us"].as_f64().unwrap() > 0.0), "{found}");
    for speeds in ["hashes", "quic"] {
        assert!(found[speeds].as_array().unwrap().iter().all(|speed| speed["mb_per_s"].as_f64().unwrap() > 0.0), "{found}");
    }
}

#[test]
fn invalid_arguments_are_rejected() {
    for (arguments, hint) in [
        (&["--ops-per-request", "0"][..], "expected a positive integer or auto"),
        (&["--byzantine", "4=mute"], "there are 4 replicas"),
        (&["--byzantine", "0=fib"], "fib is not a strategy"),
        (&["--rate", "0"], "greater than 0"),
        (&["--plot", "x.svg"], "--sweep"),
        (&["--home", "x", "--clients", "2"], "cannot be used with"),
        (&["--rate", "200", "--plot", "x.svg"], "cannot be used with"),
        (&["--ops-per-request", "1025"], "1024 at most"),
        (&["--base-timeout", "1ms"], "from 50ms"),
        (&["--payload", "9999999"], "--payload can be"),
        (&["--durability", "none"], "sync"),
    ] {
        let outcome = bench(arguments);
        assert_eq!(outcome.code, 2, "{outcome:?}");
        let message = outcome.json()["error"]["message"].as_str().unwrap().to_owned();
        assert!(message.contains(hint), "{hint}: {message}");
    }
    assert_eq!(bench(&["--replicas", "3"]).code, 3, "three replicas are too few");
    let outcome = bench(&["--sweep", "--plot", "/nowhere/x.svg"]);
    assert!(
        outcome.json()["error"]["message"].as_str().unwrap().starts_with("cannot write"),
        "must fail before the run: {outcome:?}"
    );
    assert_eq!(bench(&["--home", "/nowhere"]).code, 3);
}

#[test]
#[ignore = "a long scenario"]
fn reads_are_measured_natively_and_through_etcds_api() {
    let native = figures(&["--clients", "1", "--keys", "20", "--reads", "50"]);
    check_answers(&native);
    assert_eq!((&native["reads_percent"], &native["floor"]), (&Value::from(50), &Value::Null));

    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[]);
    let found = measure(|duration| bench(&["--etcd", &gateway.url, "--keys", "20", "--reads", "50", "--duration", duration]));
    check_answers(&found);
    assert_eq!(network.line("get key- --prefix --count-only").text(), "20\n");

    network.succeed("put key-00000019 precious");
    let native = |options: &str| format!("bench --home net/client-0 --warmup 0s --duration 2s {options}");
    network.refuse(&native("--keys 20"), "KeyExists");
    network.refuse(&format!("bench --etcd {} --keys 20", gateway.url), "KeyExists");
    network.succeed(&native("--keys 19 --in-flight 1"));
    assert_eq!(network.succeed("get key-00000019")["value"], "precious");
    network.succeed(&native("--keys 20 --in-flight 1 --fill --overwrite"));
    assert_ne!(network.succeed("get key-00000019")["value"], "precious");

    assert_eq!(bench(&["--etcd", &gateway.url.replace("http:", "https:")]).code, 2);
    assert_eq!(bench(&["--reads", "1", "--service", "null"]).code, 2);
}
