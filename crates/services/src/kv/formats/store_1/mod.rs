//! The operations of store version 1, which accepts no commands.
//!
//! Every later version still runs them: journals and receipts hold them, and the receipt format documents their bytes. Programs
//! build commands, and an [`Encoding`](encoding::Encoding) sends those as operations where that is needed.

pub(in crate::kv) mod bucket_limit;
pub(in crate::kv) mod check;
pub(in crate::kv) mod draft;
pub(in crate::kv) mod encoding;
pub(in crate::kv) mod operation;
pub(in crate::kv) mod result;
