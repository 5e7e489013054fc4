//! States that are verified and ready to install, and the verification of saved snapshots.

use super::client_entry::CLIENT_CHUNKS;
use super::merkle::root_of;
use pbft_chunkmap::{Bytes, Chunk};
use pbft_crypto::Digest;
use pbft_message::codec::{self, DecodeError};
use pbft_message::{Authenticator, CheckpointState, HandOff, Invalid, StableCertificate, StatePart, Verified};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A complete state, verified against a stable certificate. Only a [`Transfer`](super::Transfer) and
/// [`from_saved`](Self::from_saved) construct it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstalledState {
    pub(super) certificate: Verified<StableCertificate>,
    pub(super) state: CheckpointState,
    pub(super) service: Part,
    pub(super) clients: Part,
}

/// The chunks of a part, with their digests.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) chunks: Vec<Chunk>,
    pub(super) leaves: Vec<Digest>,
}

impl PartialEq for Part {
    fn eq(&self, other: &Self) -> bool {
        self.leaves == other.leaves
    }
}

impl Eq for Part {}

/// A handle to a chunk in memory.
pub(super) fn in_memory(chunk: Vec<u8>) -> Chunk {
    Arc::new(Bytes::from(chunk))
}

/// The reason why a saved snapshot failed verification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SavedStateError {
    /// The header does not decode.
    #[error("the snapshot's header is damaged: {0}")]
    Header(DecodeError),
    /// The certificate does not verify.
    #[error("the snapshot's certificate is not valid in this cluster: {0}")]
    Certificate(Invalid),
    /// The header does not match the certificate.
    #[error("the snapshot's header is not the state that its certificate names")]
    WrongState,
    /// There are too few or too many chunks.
    #[error("the snapshot has {found} chunks, its header says {expected}")]
    ChunkCount {
        /// The number that the header specifies.
        expected: u64,
        /// The number found. Counting stops at the first surplus chunk.
        found: u64,
    },
    /// A chunk is damaged.
    #[error("the snapshot is damaged: a chunk of the {0:?} part is not the certified one")]
    WrongRoot(StatePart),
}

#[derive(Serialize, Deserialize)]
pub(super) struct SavedHeader {
    pub(super) certificate: StableCertificate,
    pub(super) state: CheckpointState,
    pub(super) service_chunks: u32,
}

/// Decodes a header. Hand-offs follow it exactly if the state has the cluster's chunk, though the list may be empty.
fn decode_header(bytes: &[u8]) -> Result<(SavedHeader, Option<Vec<HandOff>>), DecodeError> {
    match codec::decode(bytes) {
        Ok(header) => Ok((header, None)),
        Err(error) => codec::decode(bytes).map(|(header, hand_offs)| (header, Some(hand_offs))).map_err(|_| error),
    }
}

/// The unverified hand-offs in the header of a saved snapshot (R22).
pub fn saved_hand_offs(header: &[u8]) -> Vec<HandOff> {
    decode_header(header).ok().and_then(|(_, hand_offs)| hand_offs).unwrap_or_default()
}

impl InstalledState {
    /// Reads and verifies the output of [`FrozenState::header`](super::FrozenState::header) and
    /// [`FrozenState::chunks`](super::FrozenState::chunks).
    pub fn from_saved(
        header: &[u8],
        chunks: impl IntoIterator<Item = Vec<u8>>,
        authenticator: &Authenticator,
    ) -> Result<Self, SavedStateError> {
        Self::from_stored(header, chunks.into_iter().map(in_memory), authenticator)
    }

    /// Like [`from_saved`](Self::from_saved), with chunks that may be on disk. Those are not read: it checks only the digests that
    /// their handles state, so they must come from a trusted store.
    pub fn from_stored(
        header: &[u8],
        chunks: impl IntoIterator<Item = Chunk>,
        authenticator: &Authenticator,
    ) -> Result<Self, SavedStateError> {
        let mut check = SnapshotVerifier::begin(header, authenticator)?;
        let mut parts = [Vec::new(), Vec::new()];
        for chunk in chunks {
            let [service, clients] = &mut parts;
            match check.add_leaf(chunk.digest())? {
                StatePart::Service => service.push(chunk),
                StatePart::Clients => clients.push(chunk),
            }
        }
        let [service, clients] = parts;
        check.complete()?;
        let SnapshotVerifier { certificate, state, leaves: [service_leaves, clients_leaves], .. } = check;
        let service = Part { chunks: service, leaves: service_leaves };
        Ok(Self { certificate, state, service, clients: Part { chunks: clients, leaves: clients_leaves } })
    }

    /// The proof that a quorum holds this state.
    pub const fn certificate(&self) -> &Verified<StableCertificate> {
        &self.certificate
    }

    /// The summary that the certificate's digest covers.
    pub const fn state(&self) -> &CheckpointState {
        &self.state
    }
}

/// Verifies a saved snapshot chunk by chunk. It needs only the genesis, and keeps only the chunks' digests in memory.
#[derive(Debug)]
pub struct SnapshotVerifier {
    certificate: Verified<StableCertificate>,
    state: CheckpointState,
    service_chunks: u64,
    client_chunks: u64,
    leaves: [Vec<Digest>; 2],
}

impl SnapshotVerifier {
    /// Verifies the output of [`FrozenState::header`](super::FrozenState::header) and prepares for the chunks.
    pub fn begin(header: &[u8], authenticator: &Authenticator) -> Result<Self, SavedStateError> {
        let (header, hand_offs) = decode_header(header).map_err(SavedStateError::Header)?;
        let chain = authenticator.chain().extend(hand_offs.as_deref().unwrap_or_default());
        let chain = chain.ok().and_then(|chain| chain.up_to(header.state.epoch));
        let authenticator = authenticator.with_chain(chain.ok_or(SavedStateError::Certificate(Invalid::BadCertificate))?);
        let certificate = authenticator.verify_stable(header.certificate).map_err(SavedStateError::Certificate)?;
        if !is_certified_by(&header.state, &certificate) {
            return Err(SavedStateError::WrongState);
        }
        let service_chunks = u64::from(header.service_chunks);
        let client_chunks = u64::from(CLIENT_CHUNKS).saturating_add(hand_offs.is_some().into());
        Ok(Self { certificate, state: header.state, service_chunks, client_chunks, leaves: [Vec::new(), Vec::new()] })
    }

    /// Adds the digest of the next chunk and returns the part that the chunk belongs to.
    pub fn add_leaf(&mut self, leaf: Digest) -> Result<StatePart, SavedStateError> {
        if self.found() == self.expected() {
            return Err(SavedStateError::ChunkCount { expected: self.expected(), found: self.found().saturating_add(1) });
        }
        let is_service = self.found() < self.service_chunks;
        let [service, clients] = &mut self.leaves;
        let (leaves, part) = if is_service { (service, StatePart::Service) } else { (clients, StatePart::Clients) };
        leaves.push(leaf);
        Ok(part)
    }

    /// Checks, after the last chunk, that the chunks hash to the certified roots.
    pub fn finish(self) -> Result<(Verified<StableCertificate>, CheckpointState), SavedStateError> {
        self.complete()?;
        Ok((self.certificate, self.state))
    }

    fn complete(&self) -> Result<(), SavedStateError> {
        if self.found() != self.expected() {
            return Err(SavedStateError::ChunkCount { expected: self.expected(), found: self.found() });
        }
        let [service, clients] = &self.leaves;
        if root_of(service) != self.state.service_root {
            return Err(SavedStateError::WrongRoot(StatePart::Service));
        }
        if root_of(clients) != self.state.clients_root {
            return Err(SavedStateError::WrongRoot(StatePart::Clients));
        }
        Ok(())
    }

    fn expected(&self) -> u64 {
        self.service_chunks.saturating_add(self.client_chunks)
    }

    fn found(&self) -> u64 {
        self.leaves.iter().fold(0, |sum, leaves| sum.saturating_add(leaves.len() as u64))
    }
}

/// Whether the certificate is for exactly this state.
pub(super) fn is_certified_by(state: &CheckpointState, certificate: &StableCertificate) -> bool {
    state.sequence == certificate.sequence && state.digest() == certificate.digest
}
