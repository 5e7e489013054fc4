//! The figures of emulated links: their properties, and the bytes that crossed them.

use super::figures::{number, ratio, rounded};
use crate::Link;
use crate::testnet::link_options::describe;
use serde::ser::{Serialize, SerializeStruct, Serializer};
use std::fmt;

/// An emulated link, as text or JSON.
#[derive(Clone, Copy, Debug)]
pub struct LinkSettings(pub Link);

/// The bytes that replicas sent to each other, against the minimum.
#[derive(Clone, Copy, Debug, serde::Serialize)]
pub struct Traffic {
    /// All UDP payloads, including votes, acknowledgements and lost packets.
    pub moved_bytes: u64,
    /// One copy of each answered operation's payload for each backup.
    pub necessary_bytes: u64,
    pub ratio: Option<f64>,
}

impl Traffic {
    pub fn new(moved_bytes: u64, operations: u64, payload: usize, replicas: usize) -> Self {
        let necessary_bytes = operations.saturating_mul(payload.saturating_mul(replicas.saturating_sub(1)) as u64);
        Self { moved_bytes, necessary_bytes, ratio: ratio(moved_bytes as f64, necessary_bytes as f64) }
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [moved, necessary] = [self.moved_bytes, self.necessary_bytes].map(|bytes| number(Some(bytes as f64 / 1e6)));
        write!(formatter, "{moved} / {necessary} = {}", number(self.ratio))
    }
}

impl fmt::Display for LinkSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&describe(&self.0))
    }
}

impl Serialize for LinkSettings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("LinkSettings", 3)?;
        fields.serialize_field("latency_ms", &rounded(self.0.round_trip().as_secs_f64() * 1e3))?;
        fields.serialize_field("loss_percent", &self.0.loss)?;
        fields.serialize_field("bandwidth_bytes_per_s", &self.0.bandwidth)?;
        fields.end()
    }
}
