//! Tests the gateway's options and limits.

use super::http::{Gateway, base64};
use super::{CERTIFICATE, KEY};
use crate::harness::{Network, assert_contains, command, eventually, path, pbft};
use pbft_localnet::Process;
use serde_json::json;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;

#[test]
#[ignore = "a long scenario"]
fn limits_compaction_and_listeners_follow_etcds_options() {
    let network = Network::start(None);
    let [clients, metrics] = ["clients", "metrics"].map(|name| network.folder().join(name));
    let options = [
        &format!("--listen-client-urls=http://localhost:0,unix://{}", path(&clients)),
        &format!("--listen-metrics-urls=unix://{}", path(&metrics)),
        "--max-txn-ops=200",
        "--max-request-bytes=1700000",
        "--auto-compaction-retention=1s",
    ];
    let gateway = Gateway::start(&network, "net/client-1", &options);
    let puts = |count, bytes| {
        let put = |key: u8| json!({ "request_put": { "key": base64([key]), "value": base64(vec![0; bytes]) } });
        json!({ "success": Vec::from_iter((0..count).map(put)) })
    };
    assert_eq!(gateway.call("kv/txn", puts(200, 8_400))["header"], "2");
    assert_eq!(gateway.error("kv/txn", puts(200, 8_500)), "400 3 etcdserver: request is too large");
    assert_eq!(gateway.error("kv/txn", puts(201, 1)), "400 3 etcdserver: too many operations in txn request");

    eventually("the setting's name", || gateway.process.log().find(r#"option="--max-txn-ops""#));
    assert_contains(gateway.process.log(), r#"option="--max-request-bytes""#);
    eventually("a compaction", || gateway.process.log().find(r#"event="compacted" revision=2"#));
    assert_contains(gateway.error("kv/range", json!({ "key": "YQ==", "revision": 1 })), "has been compacted");

    for (socket, request, expected) in [
        (&clients, "POST /v3/maintenance/status", r#""storageVersion":"3.6.0","dbSizeQuota":"2147483648","downgradeInfo":{}"#),
        (&metrics, "POST /v3/maintenance/status", "404 Not Found"),
        (&metrics, "GET /metrics", "\netcd_server_version"),
    ] {
        let mut socket = UnixStream::connect(socket).unwrap();
        write!(socket, "{request} HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
        assert_contains(std::io::read_to_string(socket).unwrap(), expected);
    }

    let refused = network.line("gateway --listen 127.0.0.1:0 --max-request-bytes 10MiB");
    assert_eq!(refused.code, 3);
    assert_contains(refused.stderr, "at most 2096128 for this cluster: lower it, or have the operators raise max_request_bytes");

    for unusable in ["absent/etcd.sock", "net/client-1/config.toml/etcd.sock", &"a".repeat(200)] {
        let refused = network.line(&format!("gateway --listen-client-urls unix://{}", path(&network.folder().join(unusable))));
        assert_eq!(refused.code, 2, "{}", refused.stderr);
        assert_contains(refused.stderr, "give a short path in a writable directory with the --listen options");
    }
}

#[test]
#[ignore = "a long scenario"]
fn clients_leave_the_gateway_its_own_files_and_its_metrics() {
    let network = Network::start(None);
    let metrics = network.folder().join("metrics");
    let mut limited = Command::new("sh");
    limited.args(["-c", r#"ulimit -n 256 && exec "$@""#, "sh"]).arg(command().get_program());
    limited.args(["gateway", "--listen=127.0.0.1:0", "--max-memory=200MiB", "--timeout=60s"]);
    limited.arg(format!("--listen-metrics-urls=unix://{}", path(&metrics)));
    limited.arg("--home").arg(network.folder().join("net/client-1"));
    let process = Process::spawn(&mut limited, network.folder().join("limited.log")).unwrap();
    let gateway = Gateway::wait_for(process, "Serving the etcd v3 API at ");
    eventually("the budgets", || gateway.process.log().find("memory_bound_mb=200 connections=96"));

    let mut watches = Vec::from_iter((0..96).map(|_| gateway.watch(json!({ "key": base64("a") }))));
    assert_eq!(gateway.connect().read(&mut [0]).unwrap(), 0);
    let mut socket = UnixStream::connect(metrics).unwrap();
    write!(socket, "GET /metrics HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
    assert_contains(std::io::read_to_string(socket).unwrap(), "\npbft_gateway_watchers 96\n");
    network.succeed("put a 1");
    assert_eq!(watches[95].events(1)[0]["kv"]["value"], base64("1"));
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "a long scenario"]
fn concurrent_large_lists_stay_within_the_bound_on_memory() {
    const BOUND_MIB: u64 = 128;
    let network = Network::start(None);
    let gateway = Gateway::start(&network, "net/client-1", &[&format!("--max-memory={BOUND_MIB}MiB")]);
    for number in 0..32 {
        gateway.put(&format!("k{number}"), vec![7; 500_000]);
    }
    // Together, the responses have twice the size of the bound.
    let list = || gateway.call("kv/range", json!({ "key": base64("k"), "range_end": base64("l") }));
    std::thread::scope(|scope| {
        for _ in 0..12 {
            scope.spawn(|| assert_eq!(list()["kvs"].as_array().unwrap().len(), 32));
        }
    });

    let status = std::fs::read_to_string(format!("/proc/{}/status", gateway.process.pid())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB")).unwrap();
    assert!(peak.trim().parse::<u64>().unwrap() <= BOUND_MIB << 10, "{peak} kB");
}

#[test]
fn the_minimum_version_of_tls_is_enforced() {
    // A ClientHello of TLS 1.2, for ECDSA on P-256 with AES-128-GCM.
    let extensions = [0, 10, 0, 4, 0, 2, 0, 23, 0, 11, 0, 2, 1, 0, 0, 13, 0, 4, 0, 2, 4, 3];
    let hello = [&[22, 3, 1, 0, 69, 1, 0, 0, 65, 3, 3][..], &[7; 32], &[0, 0, 2, 0xc0, 0x2b, 1, 0, 0, 22], &extensions].concat();
    const ALERT: u8 = 21;
    const HANDSHAKE: u8 = 22;
    let network = Network::start(None);
    for (version, expected) in [("TLS1.2", HANDSHAKE), ("TLS1.3", ALERT)] {
        let gateway = Gateway::start(
            &network,
            "net/client-1",
            &["--cert-file", CERTIFICATE, "--key-file", KEY, "--tls-min-version", version],
        );
        let mut socket = gateway.connect();
        socket.write_all(&hello).unwrap();
        let mut kind = [0];
        socket.read_exact(&mut kind).unwrap();
        assert_eq!(kind, [expected]);
    }
}

#[test]
fn the_systemd_unit_allows_the_suggested_unix_socket() {
    let unit = include_str!("../../../../../deploy/pbft-gateway@.service").replace("%i", "client");
    let setting = |name: &str| unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap();
    assert_contains(setting("RestrictAddressFamilies"), "AF_UNIX");
    let advice = pbft(&["gateway", "--listen-client-urls", "unix://"]).stderr;
    assert_contains(advice, &format!("unix:///run/{}/etcd.sock", setting("RuntimeDirectory")));
}
