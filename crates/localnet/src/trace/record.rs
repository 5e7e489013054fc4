//! The JSON lines that a tap and the collector exchange.

use super::sampling::Sampling;
use crate::live_view::summary::Summary;
use pbft_crypto::PublicKey;
use pbft_message::{ClientId, ReplicaId, View};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The collector's instructions to one tap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// `None` turns tracing off.
    pub sampling: Option<Sampling>,
    /// The name of the strategy to follow.
    pub lie: Option<String>,
    /// A view to end. The tap sends SUSPECT for it to all peers, once for each line of settings.
    pub suspect: Option<View>,
    /// The encoded hand-offs. A strategy needs them to sign in the current epoch.
    pub hand_offs: Vec<u8>,
}

/// The settings that a tap has put into effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    pub is_tracing: bool,
    pub lie: Option<String>,
}

/// A line from a tap.
#[derive(Debug, Serialize, Deserialize)]
pub enum Record {
    /// The first line: the replica's signing key.
    Hello(PublicKey),
    Applied(Applied),
    Sent(Box<Sent>),
    Received {
        time: u64,
        from: ReplicaId,
        summary: Summary,
    },
    /// A liar sent a proposal that is not sampled. Evidence may later cite it.
    Proposed {
        to: ReplicaId,
        signature: String,
    },
}

/// A message that left a replica.
#[derive(Debug, Serialize, Deserialize)]
pub struct Sent {
    pub time: u64,
    /// `None` is a client.
    pub to: Option<ReplicaId>,
    pub summary: Summary,
    pub fields: Value,
    /// The first request in a proposal.
    pub request: Option<BatchedRequest>,
}

/// A client's request, as found in a batch.
#[derive(Debug, Serialize, Deserialize)]
pub struct BatchedRequest {
    pub client: ClientId,
    pub timestamp: u64,
    pub signature: String,
    pub operation: String,
}
