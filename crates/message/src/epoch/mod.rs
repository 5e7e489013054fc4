//! Epochs: the configurations of a cluster, the changes between them, and the hand-offs that prove each change (R22).

mod chain;
mod change;
mod configuration;
mod envelope;
mod error;
mod file;
mod operation;
mod service_settings;
mod succession;

pub use chain::{Chain, HandOff};
pub use change::{Amendment, Approval, Change, SignedChange};
pub use configuration::{Address, Configuration, MAX_EPOCH};
pub use envelope::{EPOCH_VERSION, Envelope};
pub use error::{ChainError, ChangeError};
pub use operation::{ClusterAction, ClusterOperation, MAX_NAME_BYTES, Ready};
pub use service_settings::{DEFAULT_QUOTA_BYTES, QUOTA_BYTES, ServiceSettings};
pub use succession::Succession;
