//! The body of `POST /api/control`, and its answer.

use pbft_byzantine::Lie;
use pbft_message::{ReplicaId, SequenceNumber};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

pub(crate) enum Action {
    Request(RequestAction),
    Cluster(ClusterAction),
}

/// An action of the devnet's clients.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub(crate) enum RequestAction {
    Put {
        key: String,
        value: String,
    },
    Get {
        key: String,
    },
    Call {
        operation: String,
    },
    Read {
        operation: String,
    },
    /// The load repeats `operation`, unless the service is the store.
    Load {
        on: bool,
        #[serde(default)]
        operation: String,
    },
}

/// An action on processes, links or members. The ids are those of the current epoch.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase")]
pub(crate) enum ClusterAction {
    Kill {
        replica: ReplicaId,
    },
    Pause {
        replica: ReplicaId,
    },
    Resume {
        replica: ReplicaId,
    },
    Restart {
        replica: ReplicaId,
    },
    Lie {
        replica: ReplicaId,
        strategy: String,
    },
    Cut {
        a: ReplicaId,
        b: ReplicaId,
    },
    Heal {
        a: ReplicaId,
        b: ReplicaId,
    },
    Isolate {
        replica: ReplicaId,
    },
    Add,
    Replace {
        replica: ReplicaId,
    },
    Reset,
    /// `pbft devnet lie`, which also arranges the view that the strategy needs. `None` makes the replica honest.
    #[serde(skip)]
    Stage {
        replica: ReplicaId,
        lie: Option<Lie>,
    },
}

// An untagged enum would not name a missing field in its error.
impl<'de> Deserialize<'de> for Action {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Value::deserialize(deserializer)?;
        match value.get("action").and_then(Value::as_str) {
            Some("put" | "get" | "call" | "read" | "load") => serde_json::from_value(value).map(Self::Request),
            _ => serde_json::from_value(value).map(Self::Cluster),
        }
        .map_err(D::Error::custom)
    }
}

/// The result of an action. Only requests have more than a text.
#[derive(Serialize)]
pub(crate) struct Outcome {
    pub(crate) text: String,
    pub(crate) sequence: Option<SequenceNumber>,
    pub(crate) value: Option<String>,
    pub(crate) latency_ms: Option<f64>,
}

impl Outcome {
    pub(crate) const fn text(text: String) -> Self {
        Self { text, sequence: None, value: None, latency_ms: None }
    }
}
