//! Runs commands that continue while a test does something else.

use crate::harness::{Network, command, eventually};
use pbft_localnet::{Process, Signal};
use serde_json::Value;
use std::sync::atomic::{AtomicU32, Ordering};

/// A command that runs in the background as client 0, in the network's folder.
pub struct Background(pub Process);

impl Background {
    pub fn start(network: &Network, line: &str) -> Self {
        Self::spawn(network, &line.split(' ').collect::<Vec<_>>())
    }

    /// Runs a shell script under a lock. `lock` holds the name and options.
    pub fn locked(network: &Network, lock: &str, script: &str) -> Self {
        Self::spawn(network, &[&["lock"], &*lock.split(' ').collect::<Vec<_>>(), &["--", "sh", "-c", script]].concat())
    }

    pub fn spawn(network: &Network, arguments: &[&str]) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let log = network.folder().join(format!("{}.log", NUMBER.fetch_add(1, Ordering::Relaxed)));
        let mut command = command();
        command.args(arguments).current_dir(network.folder()).env("PBFT_HOME", network.client()).env("PBFT_TIMEOUT", "60s");
        Self(Process::spawn(&mut command, log).unwrap())
    }

    /// Waits for at least `count` whole lines, and returns all.
    pub fn lines(&self, count: usize) -> Vec<String> {
        let log =
            eventually("more output", || Some(self.0.log()).filter(|log| log.ends_with('\n') && log.lines().count() >= count));
        log.lines().map(str::to_owned).collect()
    }

    pub fn documents(&self, count: usize) -> Vec<Value> {
        self.lines(count).iter().map(|line| serde_json::from_str(line).expect(line)).collect()
    }

    pub fn exit_code(&mut self) -> i32 {
        eventually("the command to exit", || self.0.exit_status()).code().unwrap()
    }

    pub fn end(&mut self, signal: Signal) -> i32 {
        self.0.signal(signal).unwrap();
        self.exit_code()
    }
}
