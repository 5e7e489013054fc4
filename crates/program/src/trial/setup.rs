//! The settings and the first state of a program's test.

use pbft_services::kv::Timer;
use std::collections::BTreeMap;
use std::time::Duration;

/// The circumstances in which a program is tested.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The time for its hello, and from each `execute` or `read` to the `done`.
    pub timeout: Duration,
    /// The version of the service, if it is not the highest that the program implements.
    pub version: Option<u32>,
    /// The names of the accounts, in ascending order.
    pub accounts: Vec<String>,
    /// The state in which the program starts.
    pub state: FirstState,
}

/// The entries and timers of a program.
#[derive(Clone, Debug, Default)]
pub struct FirstState {
    /// The number of the last call in it, if it is an export.
    pub number: Option<u64>,
    /// The version of the service whose form it has, if that is known.
    pub version: Option<u32>,
    /// The entries.
    pub entries: BTreeMap<String, String>,
    /// The timers, by their names.
    pub timers: BTreeMap<String, Timer>,
}
