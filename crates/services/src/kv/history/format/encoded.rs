//! A segment of the history in the form in which it is stored.

pub(in crate::kv::history) struct Encoded {
    pub bytes: Vec<u8>,
    /// For each record, the offset of its value, if that is large and in `bytes`.
    pub value_starts: Vec<usize>,
}
