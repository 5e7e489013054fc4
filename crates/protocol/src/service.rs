//! The [`Service`] trait, which applications implement to be replicated, and its optional capabilities.
//!
//! Every replica runs the same operations in the same order, and must reach the same results and the same state,
//! byte for byte. A service must therefore not read a clock (the time is in [`Context`]), randomness, the environment, the
//! network or files, iterate over a `HashMap`, or use floating point whose result could differ. It must not panic on any
//! operation: return an error result for malformed input.
//!
//! The state is a list of *chunks* under a Merkle root that replicas sign at checkpoints. A replica that lost its state
//! fetches and verifies the chunks one by one. A small service has one chunk. A large one splits its state, so that the cost
//! of a checkpoint is proportional to the changes.
//!
//! ```
//! use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
//! use std::sync::Arc;
//!
//! /// Adds up the lengths of all operations.
//! #[derive(Default)]
//! struct Total(u64);
//!
//! impl Service for Total {
//!     fn execute(&mut self, _context: &Context, operation: &[u8]) -> Vec<u8> {
//!         self.0 = self.0.saturating_add(operation.len() as u64);
//!         self.0.to_string().into_bytes()
//!     }
//!
//!     fn snapshot(&self) -> Arc<dyn Snapshot> {
//!         Arc::new(self.0.to_le_bytes().to_vec())
//!     }
//!
//!     fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
//!         let bytes = chunks.first().and_then(|chunk| chunk.as_slice().try_into().ok());
//!         let bytes = bytes.ok_or_else(|| RestoreError { chunk: 0, reason: "not 8 bytes".to_owned() })?;
//!         self.0 = u64::from_le_bytes(bytes);
//!         Ok(())
//!     }
//! }
//!
//! // A replica executes operations, takes snapshots, and restores another instance from the chunks.
//! # use pbft_crypto::SecretKey;
//! # use pbft_message::{ClientId, SequenceNumber};
//! # let client = ClientId(SecretKey::from_seed(&[1; 32]).public());
//! # let context = Context { client, time: 0, sequence: SequenceNumber(1), max_result_bytes: 100 };
//! let (mut one, mut other) = (Total::default(), Total::default());
//! assert_eq!(one.execute(&context, b"hello"), b"5");
//! let frozen = one.snapshot();
//! assert_eq!(one.execute(&context, b"world"), b"10");
//! other.restore(vec![frozen.chunk(0)])?;
//! assert_eq!(other.execute(&context, b"world"), b"10");
//! # Ok::<(), RestoreError>(())
//! ```
//!
//! Everything else is a *capability*: a trait that the service implements and lists in [`capabilities!`](crate::capabilities).
//!
//! | capability | gives |
//! |---|---|
//! | [`Reads`] | reads in one round trip, and read-only clients |
//! | [`Queries`] | questions to single replicas, and paged fetches |
//! | [`Clock`] | deadlines that a faulty primary cannot advance |
//! | [`AccessControl`] | a policy that the operators change together |
//! | [`Quota`] | a limit on the state's size that the operators set |
//! | [`OnDisk`] | a state that need not fit in memory |
//! | [`GenesisSettings`] | a first version other than 1 |
//! | [`Groups`] | several requests in one call |

mod access_control;
mod capability;
mod clients;
mod clock;
mod context;
mod genesis_settings;
mod groups;
mod lookup;
mod macros;
mod on_disk;
mod queries;
mod quota;
mod reads;
mod rounds;
mod snapshot;
mod state_machine;

pub use access_control::{AccessControl, AccountMetrics, PolicyRules, PolicySummary, ResultFilter};
pub use capability::{Capability, CapabilityMut, CapabilityRef};
pub use clients::{Clients, PreauthorisedClients};
pub use clock::{Clock, ClockReading, ClockReports};
pub use context::Context;
pub use genesis_settings::GenesisSettings;
pub use groups::{GroupedRequest, Groups};
pub use lookup::Capabilities;
pub use on_disk::OnDisk;
pub use queries::{FetchProgress, FetchStep, Queries};
pub use quota::{Quota, Usage};
pub use reads::{Readout, Reads};
#[doc(hidden)]
pub use rounds::{Finished, LaterResult, Rounds, RunnerOutput, RunnerSetup, Wake};
pub use snapshot::{RestoreError, Snapshot, read_chunk};
pub use state_machine::Service;
