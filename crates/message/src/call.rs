//! Marks a result as a refusal, and an operation as a read, for services whose operations and results are text.
//!
//! Each marker starts with a byte that UTF-8 never contains, so no text can be taken for one.

use crate::codec;
use serde::{Deserialize, Serialize};

const REFUSAL: &[u8] = b"\xffrefused:";
const READ_ONLY: &[u8] = b"\xffread:";
const PINNED_READ: &[u8] = b"\xffpbft read at 1";

/// The refusal of a call whose result does not fit. If the call shared its request with others, it may fit alone.
pub const RESULT_TOO_LARGE: &str = "the result is too large";

/// The refusal of a call that a program cannot be given.
pub const NOT_UTF8: &str = "the operation is not UTF-8";

/// The refusal of a call that did not run, because its account's other calls keep the program busy. It may be sent again.
pub const BUSY: &str = "the program is busy";

/// The refusal of a call for which no f + 1 replicas computed the same outcome.
pub const OUTCOMES_DIFFER: &str = "the replicas computed different outcomes for this call";

/// The refusal with which a program's library answers a call whose function has thrown an exception.
pub const FAILED: &str = "the program failed on this call";

/// The read of the revision of a program's state. If it is ordered, the result is that `u64` and the `u32` version
/// of the service whose switch was the last to run. Otherwise the result is empty.
pub const REVISION_READ: &[u8] = b"\xffread:\xffpbft revision 1";

/// The room that each call needs among its request's results, so that it can be refused with [`RESULT_TOO_LARGE`].
pub const MIN_RESULT_BYTES: usize = REFUSAL.len() + RESULT_TOO_LARGE.len();

/// The service query for the bytes of a program's state that count towards its quota. The answer is a `u64`.
pub const USED_BYTES_QUESTION: &[u8] = b"\xffpbft used bytes 1";

/// The service query for the version of Landlock that confines a replica's program. The answer is a `u32`, and 0 means none.
pub const LANDLOCK_QUESTION: &[u8] = b"\xffpbft landlock 1";

/// The result with which a service refuses a call.
pub fn refusal(reason: &str) -> Vec<u8> {
    [REFUSAL, reason.as_bytes()].concat()
}

/// The reason, if a result is a [`refusal`].
pub fn refusal_text(result: &[u8]) -> Option<&str> {
    str::from_utf8(result.strip_prefix(REFUSAL)?).ok()
}

/// The form of an operation in which the service may only answer it, and cannot write.
pub fn read_only(operation: &[u8]) -> Vec<u8> {
    [READ_ONLY, operation].concat()
}

/// The operation inside the form [`read_only`].
pub fn as_read_only(operation: &[u8]) -> Option<&[u8]> {
    operation.strip_prefix(READ_ONLY)
}

/// The question with which a client fetches the result of a program's read at one revision (R34).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedRead<'a> {
    /// The revision.
    pub revision: u64,
    /// The operation, without the mark of a read.
    pub operation: &'a [u8],
}

impl<'a> PinnedRead<'a> {
    /// The encoding, to be sent as the question of a fetch.
    pub fn encode(&self) -> Vec<u8> {
        [PINNED_READ, &codec::encode(self)].concat()
    }

    /// Decodes a question, or returns `None` for any other bytes.
    pub fn decode(question: &'a [u8]) -> Option<Self> {
        codec::decode(question.strip_prefix(PINNED_READ)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_markers_keep_their_bytes() {
        assert_eq!((refusal("no"), read_only(b"get")), (b"\xffrefused:no".to_vec(), b"\xffread:get".to_vec()));
        assert_eq!((refusal_text(&refusal("no")), as_read_only(&read_only(b"get"))), (Some("no"), Some(&b"get"[..])));
        assert_eq!((refusal_text(b"refused:no"), as_read_only(b"read:get")), (None, None));
    }
}
