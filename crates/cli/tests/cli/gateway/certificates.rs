//! Tests client certificates and the reloading of TLS files, with `pbft import` as the client. `tls/make-kinds` wrote the files.

use super::http::Gateway;
use super::{CA, CERTIFICATE, KEY};
use crate::harness::{Network, eventually, path};
use std::fs;

fn kind(name: &str) -> String {
    format!("{}/tests/cli/gateway/tls/kinds/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Reads from the gateway with a certificate, and returns the error's message if that fails.
fn refusal(network: &Network, gateway: &Gateway, authority: &str, certificate: &str) -> Option<String> {
    let tls = ["--cacert", authority, "--cert", certificate, "--key", KEY];
    let (_, output) = network.json(&[&["import", "--endpoints", &gateway.url, "--timeout", "60s"], &tls[..]].concat());
    output["error"]["message"].as_str().map(str::to_owned)
}

fn wait_for_log(gateway: &Gateway, text: &str) {
    eventually("the gateway to log the cause", || gateway.process.log().contains(text).then_some(()));
}

#[test]
fn the_gateway_explains_and_outlasts_bad_certificates() {
    let network = Network::start(None);
    a_client_certificate_is_accepted_or_both_ends_learn_the_cause_and_the_remedy(&network);
    tls_files_that_failed_to_load_are_tried_again_although_they_are_unchanged(&network);
}

fn a_client_certificate_is_accepted_or_both_ends_learn_the_cause_and_the_remedy(network: &Network) {
    let options = ["--cert-file", CERTIFICATE, "--key-file", KEY, "--trusted-ca-file", &kind("trusted.crt")];
    let gateway = Gateway::start(network, "net/client-1", &options);
    for name in ["from-p521.crt", "sha512.crt", "self-signed.crt"] {
        assert_eq!(refusal(network, &gateway, CA, &kind(name)), None, "{name}");
    }
    for (name, remedy) in [
        ("authority.crt", "basicConstraints=CA:FALSE"),
        ("server-only.crt", "extendedKeyUsage=clientAuth"),
        ("sha1.crt", "SHA-256 or better"),
    ] {
        let message = refusal(network, &gateway, CA, &kind(name)).unwrap();
        assert!(message.contains("the client certificate is refused") && message.contains(remedy), "{message}");
        wait_for_log(&gateway, remedy);
    }
    assert!(refusal(network, &gateway, CA, CERTIFICATE).is_some());
    wait_for_log(&gateway, "add its authority to the trusted ones");
}

#[test]
#[ignore = "a long scenario"]
fn changed_tls_files_apply_to_the_next_connection_and_broken_ones_do_not() {
    let network = Network::start(None);
    let [certificate, trusted, revoked] = ["own.crt", "trusted.crt", "revoked.crl"].map(|name| network.folder().join(name));
    for (from, to) in [(&*kind("server-only.crt"), &certificate), (CA, &trusted), (&kind("empty.crl"), &revoked)] {
        fs::copy(from, to).unwrap();
    }
    let files = ["--cert-file", path(&certificate), "--trusted-ca-file", path(&trusted), "--client-crl-file", path(&revoked)];
    let gateway = Gateway::start(&network, "net/client-1", &[&["--key-file", KEY], &files[..]].concat());
    let are_accepted = || ["sha512.crt", "from-p521.crt"].map(|name| refusal(&network, &gateway, CA, &kind(name)).is_none());
    assert!(refusal(&network, &gateway, CA, CERTIFICATE).is_some());
    fs::copy(CERTIFICATE, &certificate).unwrap();
    assert_eq!((refusal(&network, &gateway, CA, CERTIFICATE), are_accepted()), (None, [false, false]));
    fs::copy(kind("trusted.crt"), &trusted).unwrap();
    assert_eq!(are_accepted(), [true, true]);
    for lists in [["empty.crl", "revokes-sha512.crl"], ["revokes-sha512.crl", "empty.crl"]] {
        fs::write(&revoked, lists.map(|name| fs::read(kind(name)).unwrap()).concat()).unwrap();
        assert_eq!(are_accepted(), [false, true]);
    }
    fs::write(&revoked, "").unwrap();
    assert_eq!(are_accepted(), [false, true]);
    wait_for_log(&gateway, "tls_not_reloaded");
    fs::copy(kind("expired.crt"), &certificate).unwrap();
    drop(gateway.connect());
    wait_for_log(&gateway, "certificate_expired");
}

fn tls_files_that_failed_to_load_are_tried_again_although_they_are_unchanged(network: &Network) {
    let certificate = network.folder().join("own.crt");
    fs::copy(CERTIFICATE, &certificate).unwrap();
    let gateway = Gateway::start(network, "net/client-1", &["--cert-file", path(&certificate), "--key-file", KEY]);
    fs::remove_file(&certificate).unwrap();
    eventually("a second attempt", || {
        drop(gateway.connect());
        (gateway.process.log().matches("tls_not_reloaded").count() >= 2).then_some(())
    });
    assert_eq!(refusal(network, &gateway, CA, CERTIFICATE), None);
}
