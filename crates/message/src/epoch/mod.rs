//! Epochs: the configurations of a cluster, the changes between them, and the hand-offs that prove each change (R22).

mod address;
mod chain;
mod change;
mod configuration;
mod error;
mod limits;
mod operation;
mod organisation;
mod service_settings;
mod succession;

pub use address::Address;
pub use chain::{Chain, HandOff};
pub use change::{Amendment, Approval, Change, SignedChange};
pub use configuration::Configuration;
pub use error::{ChainError, ChangeError};
pub use limits::{MAX_EPOCH, MAX_NAME_BYTES};
pub use operation::{ClusterAction, ClusterOperation, Ready};
pub use organisation::{JoiningReplica, OrganisationChange};
pub use service_settings::{DEFAULT_QUOTA_BYTES, QUOTA_BYTES, ServiceSettings};
pub use succession::Succession;
