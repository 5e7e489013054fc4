//! The parts of the store that exist for earlier versions and programs: the `buckets` in which versions 1 and 2 keep their entries,
//! and the `draft` that evaluates an [`Operation`](super::Operation).

pub(super) mod buckets;
pub(super) mod draft;
