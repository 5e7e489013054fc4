//! The text format of receipts, which docs/reference/receipt-format.md specifies.

use super::{InvalidReceipt, Receipt};
use crate::codec;
use pbft_text::armor;

const LABEL: &str = "PBFT RECEIPT";
const MAGIC: &[u8] = b"pbft receipt 1\n";
/// The first bytes of every version of the format.
const SIGNATURE: &[u8] = b"pbft receipt ";

impl Receipt {
    /// The receipt as a block of text. Several blocks may share a file.
    pub fn to_text(&self) -> String {
        armor::encode(LABEL, &[MAGIC, &codec::encode(self)].concat())
    }

    /// Decodes all receipts in a text, at least one, without verifying them.
    pub fn all_from_text(text: &str) -> Result<Vec<Self>, InvalidReceipt> {
        let blocks = armor::decode(LABEL, text).map_err(|error| InvalidReceipt::Malformed(error.to_string()))?;
        if blocks.is_empty() {
            return Err(InvalidReceipt::Malformed(format!("it has no line -----BEGIN {LABEL}-----")));
        }
        let malformed = |number: usize, problem: &str| match blocks.len() {
            1 => InvalidReceipt::Malformed(format!("it {problem}")),
            count => InvalidReceipt::Malformed(format!("block {number} of {count} {problem}")),
        };
        (1..).zip(&blocks).map(|(number, bytes)| decode(bytes).map_err(|problem| malformed(number, problem))).collect()
    }
}

fn decode(bytes: &[u8]) -> Result<Receipt, &'static str> {
    match bytes.strip_prefix(MAGIC).map(codec::decode) {
        Some(Ok(receipt)) => Ok(receipt),
        None if bytes.starts_with(SIGNATURE) => Err("has a newer format: use the version of pbft that wrote it"),
        _ => Err("is truncated or damaged: copy all lines from BEGIN to END again, or ask for an attachment"),
    }
}
