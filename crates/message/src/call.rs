//! Marks a result as a refusal, and an operation as a read, for services whose operations and results are text.
//!
//! Each marker starts with a byte that UTF-8 never contains, so no text can be taken for one.

const REFUSAL: &[u8] = b"\xffrefused:";
const READ_ONLY: &[u8] = b"\xffread:";

/// The refusal of a call whose result does not fit. If the call shared its request with others, it may fit alone.
pub const RESULT_TOO_LARGE: &str = "the result is too large";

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
