//! Tests who may call through a gateway, and whose idempotency keys are the same. `tls/make-callers` wrote the certificates.

use super::{checkout, ledger};
use crate::gateway::http::Gateway;
use crate::gateway::{CA, CERTIFICATE, KEY};
use crate::harness::{Network, Shell, assert_contains, command, consecutive_ports, edit_genesis, is_installed, path};
use pbft_localnet::Process;
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const PAY: &str = r#"{"operation": "pay bob 5"}"#;

fn certificate(name: &str) -> String {
    format!("{}/tests/cli/gateway/tls/callers/{name}", env!("CARGO_MANIFEST_DIR"))
}

#[derive(Clone, Copy, Debug)]
enum Caller {
    Anonymous,
    OnSocket,
    With(&'static str),
}

/// A gateway that listens on plain TCP, on TLS with client certificates, and on a Unix socket.
struct Listeners {
    plain: Gateway,
    tls_url: String,
    socket: PathBuf,
}

impl Listeners {
    fn start(home: &Path) -> Self {
        let tls_url = format!("https://{}", consecutive_ports(1)[0]);
        let socket = home.join("socket");
        let urls = format!("http://127.0.0.1:0,{tls_url},unix://{}", path(&socket));
        let mut command = command();
        command.args(["gateway", "--timeout", "60s", "--home", path(home), "--listen-client-urls", &urls]);
        command.args(["--cert-file", CERTIFICATE, "--key-file", KEY, "--trusted-ca-file", &certificate("trusted.crt")]);
        command.arg("--allow-unauthenticated");
        let mut plain = Gateway::wait_for(Process::spawn(&mut command, home.join("log")).unwrap(), "Serving calls at ");
        plain.url = plain.url.replace("/v1/call", "");
        fs::set_permissions(&socket, Permissions::from_mode(0o770)).unwrap();
        Self { plain, tls_url, socket }
    }

    /// Returns the status, and the result or the error's message.
    fn call(&self, caller: Caller, key: &str, body: &str) -> String {
        self.call_with(&[], caller, key, body)
    }

    fn call_with(&self, options: &[&str], caller: Caller, key: &str, body: &str) -> String {
        let mut curl = Command::new("curl");
        curl.args(options);
        curl.args(["--silent", "--show-error", "--noproxy", "*", "--write-out", "%{http_code}"]);
        curl.args(["--header", &format!("Idempotency-Key: {key}"), "--data", body]);
        match caller {
            Caller::Anonymous => curl.arg(format!("{}/v1/call", self.plain.url)),
            Caller::OnSocket => curl.args(["--unix-socket", path(&self.socket), "http://localhost/v1/call"]),
            Caller::With(name) => {
                curl.args(["--cacert", CA, "--cert", &certificate(&format!("{name}.pem"))]).arg(format!("{}/v1/call", self.tls_url))
            }
        };
        let output = curl.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let (body, status) = str::from_utf8(&output.stdout).unwrap().split_at(output.stdout.len() - 3);
        let body: Value = serde_json::from_str(body).unwrap();
        format!("{status} {}", body.get("result").or_else(|| body.get("message")).unwrap_or(&body))
    }
}

#[test]
fn outside_test_networks_only_authenticated_callers_call_and_each_has_its_own_keys() {
    if !is_installed("curl") {
        return;
    }
    let in_production = |testnet: &Path| edit_genesis(testnet, |genesis| genesis.test_network = false);
    let network = Network::start_edited(None, &["--service", &ledger()], in_production);
    network.succeed("call open");
    let gateway = Listeners::start(&network.client());
    let balance = || network.json(&["call", "--read", "balance bob"]).1["result"].clone();

    let refusal = "401 \"pbft: calls need an authenticated caller";
    for body in [PAY, r#"{"operation": "balance", "read": true}"#] {
        assert_contains(gateway.call(Caller::Anonymous, "order-17", body), refusal);
    }
    assert_eq!(gateway.plain.request("POST /v3/kv/range HTTP/1.1", r#"{"key": "YQ=="}"#).0, 401);
    assert_eq!(gateway.plain.request("POST /v1/call HTTP/1.1\r\nAuthorization: anything", PAY).0, 401);
    fs::set_permissions(&gateway.socket, Permissions::from_mode(0o777)).unwrap();
    assert_contains(gateway.call(Caller::OnSocket, "order-17", PAY), refusal);
    fs::set_permissions(&gateway.socket, Permissions::from_mode(0o770)).unwrap();
    assert_eq!(balance(), "0");
    assert_eq!(gateway.plain.get("/readyz").0, 200);
    assert_contains(gateway.plain.process.log(), "calls_refused");

    for (caller, expected) in [
        (Caller::OnSocket, "5"),
        (Caller::OnSocket, "5"),
        (Caller::With("shop"), "10"),
        (Caller::With("shop-renewed"), "10"),
        (Caller::With("payroll"), "15"),
        (Caller::With("alice"), "20"),
        (Caller::With("bob"), "25"),
        (Caller::With("bob-of-sales"), "30"),
        (Caller::With("nameless"), "35"),
    ] {
        assert_eq!(gateway.call(caller, "order-17", PAY), "200 \"paid\"", "{caller:?}");
        assert_eq!(balance(), expected, "{caller:?}");
    }
    // Each of these may be a renewal or another caller, so it is neither told "paid" nor charged again.
    for name in ["shop-of-second", "nameless-too"] {
        let said = gateway.call(Caller::With(name), "order-17", PAY);
        assert!(said.starts_with("422 ") && said.contains("another certificate that has the same names"), "{said}");
        assert_eq!(gateway.call(Caller::With(name), name, PAY), "200 \"paid\"");
    }
    // A proxy may pass on a header that is no token. The caller is still the certificate's user.
    assert_eq!(gateway.call_with(&["--header", "Authorization: x"], Caller::With("alice"), "order-17", PAY), "200 \"paid\"");
    assert_eq!(balance(), "45");
}

/// The archive is the home of a gateway of release 0.1.5 that has answered [`PAY`] for each of these callers and keys.
#[test]
fn the_keys_that_release_0_1_5_recorded_are_honoured() {
    if !is_installed("curl") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let shell = Shell::new(folder.path());
    shell.script(&format!("tar -xf '{}'", path(&checkout().join("tests/fixtures/idempotency-keys/0.1.5.tar.xz"))));
    // No replica runs, so every answer comes from the recorded keys.
    shell.write("client-0/config.toml", format!("replicas = {}", json!(consecutive_ports(4))));
    let gateway = Listeners::start(&shell.path("client-0"));
    for (caller, key) in [
        (Caller::Anonymous, "plain"),
        (Caller::OnSocket, "plain"),
        (Caller::With("shop"), "shop"),
        (Caller::With("alice"), "alice"),
    ] {
        assert_eq!(gateway.call(caller, key, PAY), "200 \"paid\"", "{caller:?}");
        let other_call = gateway.call(caller, key, r#"{"operation": "pay bob 6"}"#);
        assert_eq!(other_call, "422 \"pbft: this Idempotency-Key was used for another call\"", "{caller:?}");
    }
}
