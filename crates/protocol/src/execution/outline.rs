//! The outline of a state (R14): its summary and the digests of its chunks. One that does not fit in a message is sent in pages.

use super::frozen::FrozenState;
use super::installed::is_certified_by;
use super::limits::MAX_CHUNKS;
use super::merkle::{root_above, root_of, top_of};
use super::poison::Poison;
use pbft_crypto::Digest;
use pbft_message::{CheckpointState, OutlinePage, StableCertificate, StatePart};
use std::collections::BTreeMap;

/// The digests on a page. It is a power of two, so that each page is a subtree of the Merkle tree.
pub(super) const PAGE_LEAVES: usize = 1 << 14;

#[derive(Debug)]
pub(super) struct Outline {
    pub state: CheckpointState,
    pub service: Vec<Digest>,
    pub clients: Vec<Digest>,
}

impl Outline {
    pub fn verify(&self, certificate: &StableCertificate) -> Result<(), Poison> {
        if !is_certified_by(&self.state, certificate) {
            return Err(Poison::Outline);
        }
        let parts = [
            (StatePart::Service, &self.service, self.state.service_root),
            (StatePart::Clients, &self.clients, self.state.clients_root),
        ];
        for (part, leaves, root) in parts {
            if leaves.len() > MAX_CHUNKS || root_of(leaves) != root {
                return Err(Poison::Leaves(part));
            }
        }
        Ok(())
    }

    pub fn leaves(&self) -> impl Iterator<Item = ((StatePart, u32), Digest)> {
        let part = |part, leaves: &[Digest]| {
            let leaves: Vec<Digest> = leaves.to_vec();
            (0..).zip(leaves).map(move |(index, digest)| ((part, index), digest))
        };
        part(StatePart::Service, &self.service).chain(part(StatePart::Clients, &self.clients))
    }
}

/// One page of a state's outline. It has none of the service's digests if the index is beyond the last page.
pub(super) fn page_of(frozen: &FrozenState, page: u32) -> OutlinePage {
    let pages = || frozen.service_leaves.chunks(PAGE_LEAVES);
    OutlinePage {
        state: frozen.state.clone(),
        service_chunks: u32::try_from(frozen.service_leaves.len()).unwrap_or(u32::MAX),
        nodes: pages().map(top_of).collect(),
        page,
        service: pages().nth(page as usize).unwrap_or_default().to_vec(),
        clients: frozen.clients_leaves.to_vec(),
    }
}

/// The verified pages of an outline that is not complete yet.
#[derive(Debug, Default)]
pub(super) struct Pages(BTreeMap<u32, Vec<Digest>>);

impl Pages {
    /// The first missing page, or `None` if no page has arrived.
    pub fn next_missing(&self) -> Option<u32> {
        (0..=u32::MAX).find(|page| !self.0.contains_key(page)).filter(|_| !self.0.is_empty())
    }

    /// Verifies and keeps a page. Returns the outline once it is complete.
    pub fn add(&mut self, page: OutlinePage, certificate: &StableCertificate) -> Result<Option<Outline>, Poison> {
        let OutlinePage { state, service_chunks, nodes, page, service, clients } = page;
        if !is_certified_by(&state, certificate) {
            return Err(Poison::Outline);
        }
        let (total, index) = (service_chunks as usize, page as usize);
        // With other lengths, inner nodes of the tree could pass for leaves.
        let has_shape = total <= MAX_CHUNKS
            && nodes.len() == total.div_ceil(PAGE_LEAVES)
            && service.len() == total.saturating_sub(index.saturating_mul(PAGE_LEAVES)).min(PAGE_LEAVES);
        if !has_shape || root_above(total, top_of(&nodes)) != state.service_root || nodes.get(index) != Some(&top_of(&service)) {
            return Err(Poison::Leaves(StatePart::Service));
        }
        if root_of(&clients) != state.clients_root {
            return Err(Poison::Leaves(StatePart::Clients));
        }
        self.0.insert(page, service);
        let is_complete = self.0.len() == nodes.len();
        Ok(is_complete.then(|| Outline { state, service: std::mem::take(&mut self.0).into_values().flatten().collect(), clients }))
    }
}
