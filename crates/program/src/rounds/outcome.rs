//! The outcome of a round, in the form that replicas compare and the log holds.

use crate::limits::{encode_result, passed_limit};
use crate::lines::{Calls, Done, Writes};
use pbft_message::{Blob, ServiceParameters};
use serde::{Deserialize, Serialize};

/// New values in the order of their keys. `None` removes the key.
pub(crate) type Changes = Vec<(Blob, Option<Blob>)>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// Each call's result and writes.
    Separate(Vec<(Blob, Changes)>),
    /// The results of several calls, and writes that belong to none of them.
    Shared(Vec<Blob>, Changes),
    /// The outcome passes a limit. A call that is alone gets this refusal.
    OverLimit(String),
}

impl Outcome {
    pub fn of(done: &Done, calls: &Calls, limits: &ServiceParameters) -> Self {
        if let Some(reason) = passed_limit(done, limits) {
            return Self::OverLimit(reason.to_owned());
        }
        let results = done.results.iter().map(|result| Blob::from(encode_result(result.as_ref())));
        if !done.separate_writes.is_empty() {
            Self::Separate(results.zip(done.separate_writes.iter().map(changes)).collect())
        } else if calls.time.is_none() || calls.calls.len() == 1 {
            Self::Separate(results.map(|result| (result, changes(&done.writes))).collect())
        } else {
            Self::Shared(results.collect(), changes(&done.writes))
        }
    }
}

fn changes(writes: &Writes) -> Changes {
    writes.iter().map(|(key, value)| (key.as_bytes().into(), value.as_ref().map(|value| value.as_bytes().into()))).collect()
}
