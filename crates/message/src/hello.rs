//! The first message on a connection, and wire version negotiation.

use crate::{ReplicaId, Status, WIRE_VERSIONS};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// The ALPN protocol names with which the TLS handshake negotiates the wire version, highest first.
pub fn alpn() -> Vec<Vec<u8>> {
    WIRE_VERSIONS.rev().map(|version| format!("pbft/{version}").into_bytes()).collect()
}

/// The first message on a connection, in both directions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The lowest wire version that the sender supports.
    pub wire_min: u16,
    /// The highest wire version that the sender supports.
    pub wire_max: u16,
    /// The cluster that the sender belongs to.
    pub cluster: Digest,
    /// The sender's role.
    pub role: Role,
}

/// The role of a hello's sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// A replica.
    Replica {
        /// The replica's id.
        replica: ReplicaId,
        /// The replica's status, once its consensus core has published one.
        status: Option<Status>,
    },
    /// A client.
    Client,
}

/// The reason why a hello was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelloRefused {
    /// The bytes do not decode as a hello.
    #[error("malformed hello")]
    Malformed,
    /// The peer belongs to another cluster.
    #[error("hello for cluster {theirs}, this is {ours}: compare the genesis files (pbft genesis show)")]
    OtherCluster {
        /// The sender's cluster id.
        theirs: Digest,
        /// The local cluster id.
        ours: Digest,
    },
    /// No common wire version.
    #[error("the other side speaks wire versions {min} to {max}, this build {first} to {last}", first = WIRE_VERSIONS.start(), last = WIRE_VERSIONS.end())]
    NoCommonVersion {
        /// The peer's lowest version.
        min: u16,
        /// The peer's highest version.
        max: u16,
    },
    /// The claimed role does not match the connection's transport key.
    #[error("the identity in the hello does not match the connection's key")]
    NotTheConnection,
}

impl Hello {
    /// A hello with this build's wire versions.
    pub const fn new(cluster: Digest, role: Role) -> Self {
        Self { wire_min: *WIRE_VERSIONS.start(), wire_max: *WIRE_VERSIONS.end(), cluster, role }
    }

    /// Checks that the sender is in the same cluster and shares a wire version with this build.
    pub fn check(&self, cluster: Digest) -> Result<(), HelloRefused> {
        if self.cluster != cluster {
            return Err(HelloRefused::OtherCluster { theirs: self.cluster, ours: cluster });
        }
        if self.wire_min > *WIRE_VERSIONS.end() || self.wire_max < *WIRE_VERSIONS.start() {
            return Err(HelloRefused::NoCommonVersion { min: self.wire_min, max: self.wire_max });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_needs_a_common_wire_version_and_the_same_cluster() {
        let (first, last) = (*WIRE_VERSIONS.start(), *WIRE_VERSIONS.end());
        let checked =
            |wire_min, wire_max| Hello { wire_min, wire_max, ..Hello::new(Digest::ZERO, Role::Client) }.check(Digest::ZERO);
        assert_eq!(checked(first, last), Ok(()));
        assert_eq!(checked(last, last + 1), Ok(()), "a newer build that supports our version");
        assert_eq!(checked(8, 9), Ok(()), "release 0.1.5");
        let newer = HelloRefused::NoCommonVersion { min: last + 1, max: last + 2 };
        assert_eq!(checked(last + 1, last + 2), Err(newer));
        assert_eq!(checked(1, 8), Err(HelloRefused::NoCommonVersion { min: 1, max: 8 }), "release 0.1.4");
        let (theirs, ours) = (Digest::of("theirs", &[]), Digest::ZERO);
        assert_eq!(Hello::new(theirs, Role::Client).check(ours), Err(HelloRefused::OtherCluster { theirs, ours }));
    }

    #[test]
    fn the_highest_common_version_is_preferred() {
        let names = alpn();
        assert_eq!(names.first(), Some(&format!("pbft/{}", WIRE_VERSIONS.end()).into_bytes()));
        assert_eq!(names.len(), WIRE_VERSIONS.count());
    }
}
