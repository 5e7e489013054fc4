//! Tests of clusters whose service is a program. They need `python3`.

mod call;
mod callers;
mod confinement;
mod failures;
mod gateway;
mod launch;
mod operate;
mod service_test;

use crate::harness::{Network, path};
use std::path::{Path, PathBuf};

fn checkout() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// The command that runs a script with the checkout's Python library.
pub fn python(script: &Path) -> String {
    format!("env 'PYTHONPATH={}' python3 -B '{}'", path(&checkout().join("libraries/python")), path(script))
}

/// The command of the example ledger.
pub fn ledger() -> String {
    python(&checkout().join("examples/ledger/ledger.py"))
}

/// Four running replicas of the ledger. If `strategy` is given, replica 0 is Byzantine.
pub fn ledger_network(strategy: Option<&str>) -> Network {
    Network::start_with(strategy, &["--service", &ledger()])
}
