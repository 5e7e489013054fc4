//! The wire and protocol versions, and the features that each one introduced.

use std::ops::RangeInclusive;

/// The wire versions that this build supports. Two peers use their highest common version, which allows rolling upgrades.
pub const WIRE_VERSIONS: RangeInclusive<u16> = 1..=if cfg!(pbft_next_wire) { 9 } else { 8 };

/// The wire version that introduced notices and transfers.
pub const TRANSFER_VERSION: u16 = 2;
/// The wire version that introduced epochs.
pub const EPOCH_VERSION: u16 = 3;
/// The wire version that adds service queries, quotas and clock reports (R25, R26).
pub const QUERY_VERSION: u16 = 4;
/// The wire version that adds unordered reads.
pub const READ_VERSION: u16 = 5;
/// The wire version that adds attestations (R27).
pub const RECEIPT_VERSION: u16 = 5;
/// The wire version that adds the query for the replicas' addresses.
pub const ADDRESS_VERSION: u16 = 6;
/// The wire version of the builds that know the fast path. Only they may be replicas in an epoch that has it (R31).
pub const FAST_PATH_VERSION: u16 = 6;
/// The wire version that adds the query for a replica's timeout.
pub const TIMEOUT_VERSION: u16 = 7;
/// The first wire version in which a replica can fetch a single chunk file by its digest (R14).
pub(crate) const FILE_VERSION: u16 = 7;

/// The protocol version that adds the fast path (R31).
pub const FAST_PATH_PROTOCOL: u16 = 2;
/// The protocol version that adds the operators' safeguards for any service (R8, R36).
pub const SAFEGUARDS_PROTOCOL: u16 = 3;
/// The highest protocol version that this build implements. New clusters start with it.
pub const NEWEST_PROTOCOL: u16 = SAFEGUARDS_PROTOCOL;
/// The wire version that adds the clients' fetches (R34).
pub const FETCH_VERSION: u16 = 7;
/// The wire version that adds posted proposals (R36).
pub(crate) const POSTING_VERSION: u16 = 7;
/// The wire version that adds service queries above [`SHORT_QUESTION_BYTES`] (R26). An earlier replica would close the connection.
pub(crate) const LONG_QUESTION_VERSION: u16 = 8;
pub(crate) const SHORT_QUESTION_BYTES: usize = 1024;
