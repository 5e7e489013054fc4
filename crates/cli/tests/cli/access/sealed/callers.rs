//! Tests that a gateway opens sealed values only for the callers that it has authenticated (R38).

use super::{gateway_with_socket, sealed_network};
use crate::gateway::http::{Gateway, base64};
use crate::gateway::{CA, CERTIFICATE, KEY};
use crate::harness::{assert_contains, is_installed};
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

const ADVICE: &str = r#"opens the keys that begin with "shared/s/" only for authenticated callers"#;

/// Makes a call through a Unix socket, and returns the whole response.
fn call(socket: &Path, route: &str, request: &Value) -> String {
    let mut socket = UnixStream::connect(socket).unwrap();
    let body = request.to_string();
    write!(socket, "POST /v3/{route} HTTP/1.1\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn r38_a_gateway_seals_for_every_caller_and_opens_only_for_authenticated_ones() {
    let (network, _) = sealed_network(None);
    let (mut gateway, socket) = gateway_with_socket(&network, 0o777);
    let key = base64("shared/s/e/1");
    let get = json!({ "key": key });
    let mut watcher = gateway.watch(get.clone());
    gateway.put("shared/s/e/1", "hidden-1");
    gateway.put("shared/open", "visible");
    assert_contains(watcher.next()["cancel_reason"].as_str().unwrap(), ADVICE);

    let all = json!({ "key": base64("shared/"), "range_end": base64("shared0") });
    let other_put = json!({ "request_put": { "key": base64("shared/open"), "value": base64("changed") } });
    for token in [None, Some("00".to_owned())] {
        gateway.token = token;
        for (route, request) in [
            ("kv/range", all.clone()),
            ("kv/txn", json!({ "success": [{ "request_range": get }] })),
            ("kv/txn", json!({ "success": [other_put, { "request_range": get }] })),
            ("kv/put", json!({ "key": key, "value": base64("hidden-2"), "prev_kv": true })),
            ("kv/deleterange", json!({ "key": key, "prev_kv": true })),
            ("election/leader", json!({ "name": base64("shared/s/e") })),
        ] {
            let refusal = gateway.error(route, request);
            assert!(refusal.starts_with("403 7") && refusal.contains(ADVICE), "{route}: {refusal}");
        }
    }
    gateway.token = None;
    assert_eq!(gateway.call("kv/range", json!({ "key": base64("shared/open") }))["kvs"][0]["value"], base64("visible"));
    assert_eq!(gateway.call("kv/range", json!({ "key": key, "keys_only": true }))["kvs"][0]["version"], "1");

    assert_contains(call(&socket, "kv/range", &get), "only for authenticated callers");
    fs::set_permissions(&socket, Permissions::from_mode(0o770)).unwrap();
    assert_contains(call(&socket, "kv/range", &get), &base64("hidden-1"));

    if is_installed("curl") {
        let kind = |name: &str| format!("{}/tests/cli/gateway/tls/kinds/{name}", env!("CARGO_MANIFEST_DIR"));
        let read_with = |options: &[&str]| {
            let secure =
                Gateway::start(&network, "net/client-0", &[&["--cert-file", CERTIFICATE, "--key-file", KEY], options].concat());
            let certificate = kind("sha512.crt");
            let url = format!("{}/v3/kv/range", secure.url);
            let tls = ["--cacert", CA, "--cert", &certificate, "--key", KEY];
            let output = Command::new("curl").args(tls).args(["--noproxy", "*", "-sd", &get.to_string(), &url]).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        assert_contains(read_with(&[]), "only for authenticated callers");
        assert_contains(read_with(&["--trusted-ca-file", &kind("trusted.crt")]), &base64("hidden-1"));
    }

    let root = json!({ "name": "root", "password": "first" });
    assert_contains(gateway.error("auth/user/add", &root), "only authenticated callers may change users");
    let grant = json!({ "user": "root", "role": "root" });
    for (route, request) in [("auth/user/add", root), ("auth/user/grant", grant), ("auth/enable", json!({}))] {
        assert_contains(call(&socket, route, &request), "200 OK");
    }
    gateway.log_in("root", "first");
    assert_eq!(gateway.call("kv/range", get)["kvs"][0]["value"], base64("hidden-1"));
}
