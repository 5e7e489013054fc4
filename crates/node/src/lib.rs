//! Runs one replica: connects the pure core, the executor, the journal and the network with threads and channels.
//!
//! ```text
//! QUIC -> Ingress (decode, verify, batch) -> Core (one thread) -> Journal (one thread, group fsync) -> QUIC
//!                                               | committed              | durable
//!                                               v                        v
//!                                            Executor (one thread)      Core
//! ```
//!
//! The entry point is [`run()`]. It takes a [`Home`], a service and, for Byzantine replicas in test networks, an
//! [`Outbound`](pbft_protocol::Outbound) hook.
//!
//! `lifecycle` repeats `run` for each pair of keys. `run` recovers the replica (`startup`), opens its ports (`network`), gives each
//! thread the handles that it uses (`wiring`) and waits for the threads (`threads`). Each folder imports only from those below it:
//!
//! | folder | job |
//! |---|---|
//! | `epoch` | joins, follows and leaves the cluster's epochs |
//! | `ingress` | decodes, limits and verifies incoming messages |
//! | `pipeline` | the core, journal, executor and snapshot threads, and outgoing messages |
//! | `telemetry` | reads the shared state for metrics, reports and the log |
//! | `shared` | the state that threads share outside their channels, with a table of its writers and readers |
//! | `setup` | the home directory and its settings |
//!
//! The default feature `pbftd` adds that program, and `built_in`, which creates its services. Without it, no store is compiled.

#![cfg_attr(test, allow(clippy::arithmetic_side_effects))]

#[cfg(feature = "pbftd")]
pub mod built_in;
mod check;
mod clock;
mod epoch;
mod error;
mod exit;
#[cfg(feature = "pbftd")]
pub mod foreground;
mod ingress;
mod lifecycle;
mod memory_bound;
mod network;
mod pipeline;
mod ports;
mod run;
mod setup;
mod shared;
mod startup;
mod telemetry;
mod threads;
mod version;
mod wiring;

pub use check::{Prediction, check, check_with};
pub use error::RunError;
pub use lifecycle::{run, run_with, try_run_with};
pub use pbft_network::NetworkConfig;
pub use pbft_os::{ExitCode, LogFormat, start_logging, stop_on_signals};
#[doc(hidden)]
pub use pipeline::snapshot::STAGING_DIRECTORY;
pub use setup::arguments;
pub use setup::config::{LimitsConfig, PrimaryConfig, ReplicaConfig, StorageConfig, TimingConfig};
pub use setup::home::{Home, initialise_data, is_development_key};
pub use setup::home_error::HomeError;
pub use setup::keys::NEXT_KEY_FILES;
#[doc(hidden)]
pub use setup::pairing::{check_pairing, pair_journal};
pub use setup::rejoin::{OperatorError, rejoin, repair};
pub use setup::runtime::block_on;
#[doc(hidden)]
pub use setup::signer::{read_signing_key, try_signer};
pub use setup::warnings::genesis_warnings;
pub use telemetry::accept::{AcceptLimits, Authorisation};
pub use telemetry::healthcheck::{PageLimits, fetch_page, fetch_status, healthcheck};
pub use telemetry::http::HttpError;
pub use telemetry::local_report::{LocalReport, PeerStatus, local_report};
pub use telemetry::poll_page::{PollPage, poll_peers};
pub use telemetry::status_page::StatusPage;
pub use version::VERSION;
