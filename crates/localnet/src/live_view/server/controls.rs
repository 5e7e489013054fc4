//! The hook through which a devnet answers `POST /api/control`.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use pbft_os::command::failure::Failure;
use serde_json::Value;

/// Performs the action in a request's body, and returns the document to answer with.
pub type Controls = Box<dyn Fn(Bytes) -> BoxFuture<'static, Result<Value, ControlError>> + Send + Sync>;

pub enum ControlError {
    /// The action makes no sense, and nothing was done.
    Invalid(String),
    /// The action did not succeed, but may later.
    Failed(String),
}

impl From<Failure> for ControlError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure.message)
    }
}
