//! The client's side of the connection handshake.

use bytes::Bytes;
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Hello, HelloRefused, ReplicaId, Role, codec};
use pbft_network::{Class, Handshake};
use std::collections::BTreeMap;

/// Sends the client's `Hello`, and checks that the peer's `Hello` names the id that its transport key has in the genesis, if any.
pub(crate) struct ClientHandshake {
    pub cluster: Digest,
    pub replicas: BTreeMap<PublicKey, ReplicaId>,
}

impl Handshake for ClientHandshake {
    fn greeting(&self, _class: Class) -> Bytes {
        codec::encode(&Hello::new(self.cluster, Role::Client)).into()
    }

    fn accept_greeting(&self, peer: &PublicKey, _class: Class, hello: &[u8]) -> Result<(), String> {
        self.accept(peer, hello).map_err(|refused| refused.to_string())
    }
}

impl ClientHandshake {
    fn accept(&self, peer: &PublicKey, hello: &[u8]) -> Result<(), HelloRefused> {
        let hello: Hello = codec::decode(hello).map_err(|_| HelloRefused::Malformed)?;
        hello.check(self.cluster)?;
        match hello.role {
            Role::Replica { replica, .. } if self.replicas.get(peer).is_none_or(|id| *id == replica) => Ok(()),
            _ => Err(HelloRefused::NotTheConnection),
        }
    }
}
