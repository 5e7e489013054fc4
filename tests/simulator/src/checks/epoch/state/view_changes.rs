//! The new-view message with which a replica entered its view (R13).

use pbft_crypto::Digest;
use pbft_message::SequenceNumber;
use std::collections::BTreeMap;

/// A new-view message with which a correct replica entered a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedNewView {
    /// The highest low watermark in its view-change messages: min-s in the PBFT paper.
    pub min: SequenceNumber,
    pub proposals: BTreeMap<SequenceNumber, Digest>,
}
