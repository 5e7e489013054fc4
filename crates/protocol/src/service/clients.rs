//! The cluster's clients, as a service sees them while it changes its policy (R28).

use pbft_message::{ClientId, MembershipError, MembershipOperation};

/// The clients that a change of the policy can add and revoke.
pub trait Clients {
    /// Whether the cluster has, or has had, a client with this key.
    fn is_known(&self, client: ClientId) -> bool;

    /// Adds and revokes clients, all or none. Adding a known client replaces its transport key and role.
    fn update(&mut self, operations: Vec<MembershipOperation>) -> Result<(), MembershipError>;
}

/// For a change whose clients are authorised already, such as the founders of a genesis. An update has no effect.
#[derive(Clone, Copy, Debug)]
pub struct PreauthorisedClients;

impl Clients for PreauthorisedClients {
    fn is_known(&self, _client: ClientId) -> bool {
        true
    }

    fn update(&mut self, _operations: Vec<MembershipOperation>) -> Result<(), MembershipError> {
        Ok(())
    }
}
