//! The text format of receipts, which docs/receipts.md specifies.

use super::{InvalidReceipt, Receipt};
use crate::codec;
use pbft_files::armor;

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
        blocks.iter().map(|bytes| decode(bytes)).collect()
    }
}

fn decode(bytes: &[u8]) -> Result<Receipt, InvalidReceipt> {
    let problem = match bytes.strip_prefix(MAGIC).map(codec::decode) {
        Some(Ok(receipt)) => return Ok(receipt),
        None if bytes.starts_with(SIGNATURE) => "it has a newer format: use the version of pbft that wrote it",
        _ => "it is truncated or damaged: copy all lines from BEGIN to END again",
    };
    Err(InvalidReceipt::Malformed(problem.to_owned()))
}
