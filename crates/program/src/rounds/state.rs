//! The replicated state of a program's service, apart from its store.

use super::keys::Keys;
use super::queue::Queue;
use super::round::Round;
use super::sizing::{CallTime, Sizing};
use super::timers::Timers;
use pbft_crypto::Digest;
use pbft_message::SequenceNumber;
use serde::{Deserialize, Serialize};

/// The number of the layout of the chunks. It also covers the rules of rounds, which all replicas must follow alike.
pub(crate) const FORMAT: u32 = 2;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    pub call_time: CallTime,
    /// The bytes that count towards the quota.
    pub used_bytes: u64,
    pub migration: Option<Migration>,
    /// The next page of the first state that the genesis names.
    pub missing_page: Option<Digest>,
    /// The last version of the service whose switch the program has been told of.
    pub version: u32,
    pub keys: Keys,
    pub timers: Timers,
    pub queue: Queue,
    pub sizing: Sizing,
    /// The number and the time of the last round that was opened.
    pub last_round: u64,
    pub time: u64,
    /// The number of rounds in a row that were opened again, because their time was too old.
    pub reopenings: u32,
    pub open: Option<Round>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Migration {
    /// The keys from this one on are still to be copied.
    Copying(String),
    /// Rounds run, but batches are ordered up to this checkpoint. From its snapshot, a restart needs no program.
    Saving(SequenceNumber),
}
