//! The connection, the key and the callbacks that the steps of a change share.

use crate::ceremony::Names;
use crate::ceremony::keyring::Keyring;
use crate::changes::amend::repeat::Removals;
use crate::changes::error::ClusterError;
use crate::changes::explain::describe::Description;
use pbft_client::Client;
use pbft_crypto::Digest;
use pbft_kv::Store;
use pbft_message::{Approval, Chain};
use std::path::{Path, PathBuf};
use std::time::Duration;

type Notify = dyn Fn(&str) + Send + Sync;

/// A client through which changes are proposed, listed, approved, withdrawn and made.
pub struct Session {
    /// The connection. Approving a change and managing clients need an operator's.
    pub client: Client,
    /// The time limit of each step.
    pub timeout: Duration,
    /// The home that holds the client's own signing key.
    pub home: PathBuf,
    /// Reads a home's key, and only when a signature is needed.
    pub keyring: &'static dyn Keyring,
    /// The organisations' names, for descriptions and for telling who has agreed.
    pub names: Names,
    /// The record of the removals that this client has submitted.
    pub removals: Removals,
    /// Receives each step of a change that is being made.
    pub progress: Box<Notify>,
    /// Receives the warnings that arise on the way.
    pub warn: Box<Notify>,
    /// Whether a change's own warnings go to `warn` before it is approved, instead of into the outcome. They are then seen even if
    /// the change times out.
    pub warns_early: bool,
}

/// The way in which a new change reaches the operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// Approve it, and post it unless that approval suffices.
    Post,
    /// Only write it to this file.
    File(PathBuf),
    /// Make it at once if the client's signature suffices. Otherwise write it to a new file in the working directory.
    Automatic,
}

impl Route {
    /// The file, if one is named.
    pub fn file(&self) -> Option<&Path> {
        if let Self::File(file) = self { Some(file) } else { None }
    }
}

impl Session {
    /// Waits for a quorum, and returns the hand-offs up to the cluster's current epoch.
    pub async fn current_chain(&self) -> Result<Chain, ClusterError> {
        self.client.wait_for_quorum(self.timeout).await?;
        Ok(self.client.refresh_chain(self.timeout).await)
    }

    /// Whether a change on this route is only written to a file. That needs no quorum, because the cluster refuses a stale proposal.
    pub fn writes_file(&self, route: &Route, chain: &Chain) -> bool {
        match route {
            Route::Post => false,
            Route::File(_) => true,
            Route::Automatic => chain.head().threshold() != 1 || !chain.head().is_operator(self.client.id()),
        }
    }

    pub(super) fn sign(&self, digest: &Digest) -> Result<Approval, ClusterError> {
        self.keyring.approve(&self.home, digest).map_err(ClusterError::Signing)
    }

    pub(super) fn store(&self) -> Store {
        Store::new(self.client.clone())
    }

    pub(super) fn announce_warnings(&self, description: &mut Description) {
        if self.warns_early {
            for warning in description.warnings.drain(..) {
                (self.warn)(&warning);
            }
        }
    }
}
