//! The wire and protocol versions.

use std::ops::RangeInclusive;

/// The wire versions that this build supports. Two peers use their highest common version, which allows rolling upgrades.
pub const WIRE_VERSIONS: RangeInclusive<u16> = 9..=if cfg!(pbft_next_wire) { 10 } else { 9 };

/// The protocol version that adds the fast path (R31).
pub const FAST_PATH_PROTOCOL: u16 = 2;
/// The protocol version that adds the operators' safeguards for any service (R8, R36).
pub const SAFEGUARDS_PROTOCOL: u16 = 3;
/// The protocol version in which primaries take turns (R10).
pub const ROTATION_PROTOCOL: u16 = 3;
/// The protocol version in which one change can expel or admit a whole organisation (R22).
pub const ORGANISATIONS_PROTOCOL: u16 = 3;
/// The protocol version from which an ordered operation that is marked as a read cannot write, whatever the service (R21).
pub const MARKED_READS_PROTOCOL: u16 = 4;
/// The protocol version from which no operator alone adds, re-keys or finally revokes a client, whatever the service (R8).
pub const CLIENT_CHANGES_PROTOCOL: u16 = 4;
/// The protocol version from which an operator's earlier request cannot undo its later withdrawal (R36).
pub const ORDERED_WITHDRAWALS_PROTOCOL: u16 = 4;
/// The protocol version from which every service program runs with the same time zone, locale and hash seed (R40).
pub const FIXED_ENVIRONMENT_PROTOCOL: u16 = 4;
/// The protocol version from which a program's calls can run in rounds. A cluster that started earlier must also migrate (R40).
pub const ROUNDS_PROTOCOL: u16 = 4;
/// The highest protocol version that this build implements. New clusters start with it.
pub const NEWEST_PROTOCOL: u16 = 4;

/// The newest version of the service that a genesis has by default. New clusters of that service start with it.
pub const NEWEST_DEFAULT_SERVICE: u32 = 7;

/// The version of the store that holds a program's state. The service version of such a cluster is the program's own.
pub const PROGRAM_STORE_VERSION: u32 = 7;

/// The version number that every signature covers (R1). It stays 1 in later protocol versions, so that clients need not know them.
pub const PROTOCOL_VERSION: u16 = 1;
