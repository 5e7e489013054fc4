//! An incrementally updated Merkle tree over a state's chunks.

use crate::service::Snapshot;
use pbft_crypto::Digest;
use std::collections::BTreeSet;

/// A Merkle tree over the digests of a state's chunks. Changing a chunk rehashes only its path to the root.
///
/// An unpaired node moves up a level unchanged. The root covers the number of leaves, which fixes the tree's shape, so two
/// different lists of leaves never have the same root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MerkleTree {
    /// The leaves, then each level above them; the last has one node. Only the leaves may be empty.
    levels: Vec<Vec<Digest>>,
    /// The leaves whose paths need rehashing.
    dirty: BTreeSet<usize>,
}

/// The root over a list of leaves.
pub fn root_of(leaves: &[Digest]) -> Digest {
    MerkleTree::new(leaves.to_vec()).root()
}

/// The highest node above some leaves or nodes.
pub(super) fn top_of(nodes: &[Digest]) -> Digest {
    MerkleTree::new(nodes.to_vec()).top()
}

/// The root of a tree with this many leaves and this highest node.
pub(super) fn root_above(leaves: usize, top: Digest) -> Digest {
    Digest::of("pbft merkle root", &[&(leaves as u64).to_le_bytes(), top.as_bytes()])
}

impl MerkleTree {
    /// A tree over these leaves.
    pub fn new(leaves: Vec<Digest>) -> Self {
        let mut levels = vec![leaves];
        while let Some(level) = levels.last().filter(|level| level.len() > 1) {
            levels.push(parent_level(level));
        }
        Self { levels, dirty: BTreeSet::new() }
    }

    /// The tree over all chunks of a frozen state.
    pub(super) fn of_snapshot(snapshot: &dyn Snapshot) -> Self {
        Self::new((0..snapshot.chunk_count()).map(|index| snapshot.handle(index).digest()).collect())
    }

    /// Rehashes the `changed` chunks and resizes the tree to the snapshot. New chunks are hashed even if they are not listed.
    pub(super) fn update(&mut self, snapshot: &dyn Snapshot, changed: &[u32]) {
        let count = snapshot.chunk_count();
        let known = u32::try_from(self.leaves().len()).unwrap_or(u32::MAX);
        if count != known {
            let mut leaves = self.leaves().to_vec();
            leaves.truncate(usize::try_from(count).unwrap_or(usize::MAX));
            leaves.extend((known..count).map(|index| snapshot.handle(index).digest()));
            *self = Self::new(leaves);
        }
        for index in changed.iter().filter(|index| **index < count) {
            self.set(*index, snapshot.handle(*index).digest());
        }
    }

    /// Replaces a leaf. Does nothing if `index` is out of range.
    pub fn set(&mut self, index: u32, digest: Digest) {
        let Ok(index) = usize::try_from(index) else { return };
        let Some(leaf) = self.levels.first_mut().and_then(|leaves| leaves.get_mut(index)) else { return };
        if *leaf != digest {
            *leaf = digest;
            self.dirty.insert(index);
        }
    }

    /// The leaves in order.
    pub(crate) fn leaves(&self) -> &[Digest] {
        self.levels.first().map_or(&[], Vec::as_slice)
    }

    /// The root. Rehashes only the paths that changed since the last call.
    pub fn root(&mut self) -> Digest {
        let mut dirty = std::mem::take(&mut self.dirty);
        let mut rest = self.levels.as_mut_slice();
        while let [below, above @ ..] = rest {
            dirty = dirty.into_iter().map(|index| index / 2).collect();
            if let Some(level) = above.first_mut() {
                rehash(below, level, &dirty);
            }
            rest = above;
        }
        root_above(self.leaves().len(), self.top())
    }

    fn top(&self) -> Digest {
        self.levels.last().and_then(|level| level.first()).copied().unwrap_or(Digest::ZERO)
    }
}

/// Hashes a level in pairs. Empty chunks produce long runs of equal pairs, and each run is hashed only once.
fn parent_level(level: &[Digest]) -> Vec<Digest> {
    let mut last = (&[][..], Digest::ZERO);
    let hash = |pair| {
        if last.0 != pair {
            last = (pair, node(pair));
        }
        last.1
    };
    level.chunks(2).map(hash).collect()
}

fn rehash(below: &[Digest], level: &mut [Digest], dirty: &BTreeSet<usize>) {
    for index in dirty {
        let first = index.saturating_mul(2);
        let pair = below.get(first..).map_or(&[][..], |rest| rest.get(..2).unwrap_or(rest));
        if let Some(digest) = level.get_mut(*index) {
            *digest = node(pair);
        }
    }
}

fn node(pair: &[Digest]) -> Digest {
    match pair {
        [left, right] => Digest::of("pbft merkle node", &[left.as_bytes(), right.as_bytes()]),
        [promoted] => *promoted,
        _ => Digest::ZERO,
    }
}
