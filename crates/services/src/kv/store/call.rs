//! The context in which an authorised command runs.

use crate::kv::access::Writer;
use crate::kv::work::{Task, Work};
use crate::kv::{Login, StoreError};
use pbft_message::codec;
use serde::Serialize;

/// An authorised command's sender and limits.
pub(super) struct Call<'a> {
    pub writer: Writer,
    /// Whether the sender has all of its account's rights.
    pub is_root: bool,
    pub login: Option<&'a Login>,
    /// The time of the batch, or that which an unordered read names.
    pub time: u64,
    pub work: &'a Work,
    /// The meter for deleting ranges. It is `work`, unless the sender is trusted with large deletions.
    pub deletions: &'a Work,
    /// The size limit of the result's lists.
    pub remaining: usize,
}

impl Call<'_> {
    /// Checks that a result fits, and charges for returning it.
    pub fn deliver<T: Serialize>(&self, result: T) -> Result<T, StoreError> {
        let bytes = codec::encoded_size(&result);
        if bytes > self.remaining {
            return Err(StoreError::ResultTooLarge);
        }
        self.work.pay(Task::Return(bytes)).map(|()| result)
    }
}
