//! The ordered operations that change a cluster, and the READY signatures that switch them on.

use super::change::{Approval, SignedChange};
use super::configuration::Configuration;
use super::error::ChangeError;
use super::limits::MAX_NAME_BYTES;
use crate::{Body, ClientId, Party, PolicyChange, PolicyRefusal, PostedChange, ReplicaId, SequenceNumber, SignatureList, codec};
use pbft_crypto::{Digest, Signature, SignedDigest, verify};
use serde::{Deserialize, Serialize};

/// The first bytes of an encoded [`ClusterOperation`].
const PREFIX: &[u8] = b"\xff\xff\xff\xffpbft cluster";
/// The first bytes of a [refusal](ClusterOperation::encode_refusal).
const REFUSED: &[u8] = b"\xff\xff\xff\xffpbft refused";

/// An action that release 0.1.0 does not know. It takes effect only with a quorum's [`Ready`] signatures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ClusterAction {
    /// Ends the epoch with a change. Any client that may write can submit it, so the operators' keys can stay offline.
    Change(Box<SignedChange>),
    /// Names a client. Only an operator can submit it.
    NameClient {
        /// The client.
        client: ClientId,
        /// Its name.
        name: String,
    },
}

impl ClusterAction {
    /// Whether a name has a valid length and only the allowed characters.
    pub fn is_valid_name(name: &str) -> bool {
        (1..=MAX_NAME_BYTES).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte))
    }

    /// The digest that replicas sign in [`Ready`].
    pub fn digest(&self) -> Digest {
        Digest::of("pbft cluster action", &[&codec::encode(self)])
    }
}

/// A replica's statement that an action is valid, and that its build and settings can carry it out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ready {
    /// The action's digest.
    pub action: Digest,
    /// The sender.
    pub replica: ReplicaId,
}

impl Body for Ready {
    const TYPE: u8 = 8;

    fn signer(&self) -> Party {
        Party::Replica(self.replica)
    }
}

impl Ready {
    /// Whether `signature` is the replica's signature on this statement, in the configuration's epoch.
    pub fn is_signed(&self, signature: Signature, configuration: &Configuration) -> bool {
        let claim = |key| SignedDigest { key, digest: configuration.domain().body_digest(self), signature };
        configuration.amended().replica(self.replica).is_some_and(|entry| verify(&claim(entry.signing_key)).is_ok())
    }

    /// Checks that at least a quorum has signed. It stops at the first bad signature, so a forged list costs little.
    pub fn check_quorum(action: &ClusterAction, signers: &SignatureList, configuration: &Configuration) -> Result<(), ChangeError> {
        let action = action.digest();
        let is_ready = signers.len() >= configuration.amended().quorum()
            && signers.is_sorted_by(|first, second| first.0 < second.0)
            && signers.iter().all(|&(replica, signature)| Self { action, replica }.is_signed(signature, configuration));
        if is_ready { Ok(()) } else { Err(ChangeError::NotReady) }
    }
}

/// An operation on the cluster itself. It must be the only one in its request.
///
/// If it is refused, it runs as an ordinary operation, exactly as it does in builds that do not know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ClusterOperation {
    /// Carries out an action. The result is [`ClusterOperation::DONE`], or a [refusal](ClusterOperation::encode_refusal).
    Apply {
        /// The action.
        action: ClusterAction,
        /// The replicas' [`Ready`] signatures.
        ready: SignatureList,
    },
    /// Looks up the names of clients, for an operator. The result is an encoded `Vec<Option<String>>`. It is refused if no client
    /// has a name.
    Names(Vec<ClientId>),
    /// Changes the service's policy, or applies [`ClientEdits`](crate::ClientEdits). Any client that may write can submit it. The
    /// result is an encoded `Result<(), PolicyRefusal>`, unless the cluster cannot have such edits.
    ChangePolicy {
        /// The change.
        change: PolicyChange,
        /// The operators' signatures on its digest.
        approvals: Vec<Approval>,
    },
    /// Shuts out a client until a change of the policy readmits it, if the service can (R28). Its signer or any operator can
    /// submit it. The result is [`ClusterOperation::DONE`].
    Suspend {
        /// The client.
        client: ClientId,
        /// A signature on the [digest](Self::suspension_digest), by that client or a gateway key of its account.
        signed: Approval,
    },
    /// Withdraws the sending operator's approval of a change, or asks who has withdrawn (R36). The result is an encoded
    /// `Result<Vec<ClientId>, WithdrawalError>` with all operators that have withdrawn, unless the cluster's versions lack this.
    SetWithdrawn {
        /// The change.
        change: PostedChange,
        /// Whether the operator's signature on it is void from now on. Before protocol version 4, `false` also reinstates it.
        is_withdrawn: bool,
    },
    /// Lets the sending operator's withdrawn approval count again (R36). The result is that of [`SetWithdrawn`](Self::SetWithdrawn).
    /// This and the following operations need protocol version 4.
    Reinstate {
        /// The change.
        change: PostedChange,
        /// The sequence number at which the operator saw its withdrawal. If it has made another since, nothing changes.
        seen: SequenceNumber,
    },
    /// Asks for the revision that the next [`ClientEdits`](crate::ClientEdits) must name, for an operator. The result is an encoded
    /// `Option<u64>`, which is `None` under a policy.
    ClientRevision,
    /// Asks which of these clients are only suspended, for an operator. The result is an encoded `Vec<ClientId>`.
    Suspended(Vec<ClientId>),
}

impl ClusterOperation {
    /// The most clients that one lookup answers for.
    pub const MAX_LOOKUP: usize = 100;

    /// The result of an action that took effect.
    pub const DONE: &[u8] = b"\xff\xff\xff\xffpbft done";

    /// The result of a valid change of an organisation whose clients or edits are refused. Nothing has changed then.
    pub fn encode_refusal(refusal: &PolicyRefusal) -> Vec<u8> {
        [REFUSED, &codec::encode(refusal)].concat()
    }

    /// Decodes such a result, or returns `None` for any other bytes.
    pub fn decode_refusal(result: &[u8]) -> Option<PolicyRefusal> {
        codec::decode(result.strip_prefix(REFUSED)?).ok()
    }

    /// The digest of a suspension. It is valid for one revision of the policy, so it cannot be replayed after a readmission.
    pub fn suspension_digest(cluster: Digest, policy_revision: u64, client: ClientId) -> Digest {
        Digest::of("pbft suspension", &[&codec::encode(&(cluster, policy_revision, client))])
    }

    /// The encoding, to be sent in a request.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &codec::encode(self)].concat()
    }

    /// Decodes an operation, or returns `None` for any other bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes.strip_prefix(PREFIX)?).ok()
    }
}
