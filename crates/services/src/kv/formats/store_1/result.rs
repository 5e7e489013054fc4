//! The results and errors of operations, and their encoded sizes.

use crate::kv::refusal::{Exceeded, Refusal};
use crate::kv::work::{ALLOWANCE, Work};
use crate::kv::{Denial, Entry};
use pbft_message::codec::{self, DecodeError};
use serde::{Deserialize, Serialize};

/// The result of an operation. `revision` is the store's revision after the operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvResult {
    /// The result of a single step.
    Step(StepResult),
    /// The result of a compare-and-swap.
    CompareAndSwap {
        /// The store's revision.
        revision: u64,
        /// Whether the condition held and the new value was written.
        swapped: bool,
        /// The entry that failed the condition. `None` if the key is absent or the swap succeeded.
        current: Option<Entry>,
    },
    /// The result of a transaction.
    Transaction {
        /// The store's revision.
        revision: u64,
        /// Whether all comparisons held.
        succeeded: bool,
        /// A result for each step of the branch that was run.
        results: Vec<StepResult>,
    },
    /// The operation was refused and had no effect.
    Error(KvError),
}

/// The result of a step. In a transaction, `revision` is the store's revision after this step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    /// The result of a put.
    Put {
        /// The store's revision: also the entry's `mod_revision`.
        revision: u64,
        /// The `mod_revision` of the replaced entry, if any. The old value is not returned, so that its size cannot cause a put
        /// to be refused. To read it, use a transaction of a get and a put.
        previous: Option<u64>,
    },
    /// The result of a get.
    Get {
        /// The store's revision.
        revision: u64,
        /// The entry, if the key exists.
        entry: Option<Entry>,
    },
    /// The result of a delete.
    Delete {
        /// The store's revision.
        revision: u64,
        /// The number of keys deleted: 0 or 1.
        deleted: u64,
    },
    /// The result of a range read.
    Range {
        /// The store's revision.
        revision: u64,
        /// The entries, in key order.
        entries: Vec<Entry>,
        /// Whether a limit cut the result short. The rest of the range starts after the last entry.
        more: bool,
    },
}

/// The reason that an operation was refused. A refused operation has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum KvError {
    /// The bytes are not the canonical encoding of an operation.
    #[error("the bytes are not an operation of the key-value store")]
    Malformed,
    /// The key is empty.
    #[error("the key is empty: it needs at least one byte")]
    EmptyKey,
    /// A branch of a transaction puts a key twice, or both puts and deletes it. A revision would then not identify one value.
    #[error("a transaction may change a key only once")]
    DuplicateKey,
    /// A limit of the store was exceeded.
    #[error("{limit} may be at most {maximum}")]
    TooLarge {
        /// A description of the limit.
        limit: String,
        /// The limit's value.
        maximum: u64,
    },
}

impl KvError {
    /// The error of an operation that has exceeded its work.
    pub(in crate::kv) fn out_of(work: &Work) -> Self {
        work.whole_limit().unwrap_or(Refusal::Busy.above(ALLOWANCE)).into()
    }

    pub(in crate::kv) fn denied(denial: Denial) -> Self {
        Refusal::Denied(denial).above(0).into()
    }

    /// The cause of a [`TooLarge`](Self::TooLarge). Match on this instead of on the description.
    pub fn refusal(&self) -> Option<Refusal> {
        if let Self::TooLarge { limit, .. } = self { Refusal::from_text(limit) } else { None }
    }

    /// The reason, if the client lacks a right for the operation. This released type has no variant for that.
    pub fn denial(&self) -> Option<Denial> {
        if let Some(Refusal::Denied(denial)) = self.refusal() { Some(denial) } else { None }
    }

    /// Whether the operation was refused only because other costly ones have just run. It may then be sent again.
    pub fn is_busy(&self) -> bool {
        self.refusal() == Some(Refusal::Busy)
    }
}

impl From<Exceeded> for KvError {
    fn from(Exceeded { refusal, maximum }: Exceeded) -> Self {
        Self::TooLarge { limit: refusal.text().to_owned(), maximum }
    }
}

impl KvResult {
    /// The canonical bytes.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    /// Decodes a result from its canonical bytes.
    ///
    /// The store returns an empty result, which does not decode, if earlier results in the request left too little of the size
    /// limit even for an error.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}

/// Field widths in the encoding (R20), used to compute a result's size before encoding it.
const TAG: usize = 4;
const NUMBER: usize = 8;
const FLAG: usize = 1;

/// The encoded size of a range result without entries.
pub(in crate::kv) const EMPTY_RANGE_BYTES: usize = TAG + NUMBER + NUMBER + FLAG;
/// The encoded size of [`KvResult::Step`] without the step's result.
pub(in crate::kv) const STEP_BYTES: usize = TAG;
/// The encoded size of [`KvResult::Transaction`] without results.
pub(in crate::kv) const EMPTY_TRANSACTION_BYTES: usize = TAG + NUMBER + FLAG + NUMBER;

impl StepResult {
    pub(super) const fn revision(&self) -> u64 {
        let (Self::Put { revision, .. }
        | Self::Get { revision, .. }
        | Self::Delete { revision, .. }
        | Self::Range { revision, .. }) = self;
        *revision
    }

    /// The size of its encoding, in bytes.
    pub(in crate::kv) fn size(&self) -> usize {
        match self {
            Self::Put { previous: None, .. } => TAG + NUMBER + FLAG,
            Self::Put { previous: Some(_), .. } => TAG + NUMBER + FLAG + NUMBER,
            Self::Get { entry, .. } => (TAG + NUMBER + FLAG).saturating_add(entry.as_ref().map_or(0, Entry::size)),
            Self::Delete { .. } => TAG + NUMBER + NUMBER,
            Self::Range { entries, .. } => entries.iter().map(Entry::size).fold(EMPTY_RANGE_BYTES, usize::saturating_add),
        }
    }
}

/// The size of an encoded [`KvResult::CompareAndSwap`], in bytes.
pub(in crate::kv) fn compare_and_swap_size(current: Option<&Entry>) -> usize {
    (TAG + NUMBER + FLAG + FLAG).saturating_add(current.map_or(0, Entry::size))
}
