//! The buckets and records that etcd keeps in its database.

use super::pages::field;
use super::writer::{Layout, Writer};
use crate::proto::StoredLease;
use prost::Message;
use std::collections::BTreeMap;
use std::io::{self, Write};

/// The log of changes, by revision.
pub const KEYS: &str = "key";
pub const LEASES: &str = "lease";
pub const META: &str = "meta";
pub const ROLES: &str = "authRoles";
pub const USERS: &str = "authUsers";
const EMPTY_BUCKETS: [&str; 7] = ["alarm", "auth", ROLES, USERS, "cluster", "members", "members_removed"];

/// Keys in [`META`]. etcd's revision is at least that of its last compaction, even if no record has it.
pub const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
const FINISHED_COMPACTION: &str = "finishedCompactRev";

/// The last byte of a deletion's key in the log.
const DELETION: u8 = b't';
/// The size of a key in the log, without that byte.
const REVISION_BYTES: usize = 17;

/// One change in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub revision: u64,
    pub is_deletion: bool,
    /// The entry as protobuf. That of a deletion has only the key.
    pub entry: Vec<u8>,
}

/// Writes a database that is compacted at `revision`. `records` must ascend by revision, and `leases` maps ids to times to live.
pub fn write_database(
    output: &mut dyn Write,
    layout: Layout,
    revision: u64,
    records: impl Iterator<Item = io::Result<Record>>,
    leases: &BTreeMap<u64, u64>,
) -> io::Result<Layout> {
    let (mut writer, mut last) = (Writer::start(output, layout)?, (0, 0_u64));
    let mut pair = |Record { revision, is_deletion, entry }: Record| {
        last = (revision, if revision == last.0 { last.1.saturating_add(1) } else { 0 });
        (encode_revision(revision, last.1).into_iter().chain(is_deletion.then_some(DELETION)).collect(), entry)
    };
    writer.bucket(KEYS, records.map(|record| record.map(&mut pair)))?;
    let lease = |id: u64, ttl: u64| StoredLease { id: id.cast_signed(), ttl: ttl.cast_signed() }.encode_to_vec();
    writer.bucket(LEASES, leases.iter().map(|(id, ttl)| Ok((id.to_be_bytes().into(), lease(*id, *ttl)))))?;
    let compactions = [FINISHED_COMPACTION, SCHEDULED_COMPACTION].into_iter().filter(|_| revision > 1);
    writer.bucket(META, compactions.map(|name| Ok((name.into(), encode_revision(revision, 0)))))?;
    EMPTY_BUCKETS.into_iter().try_for_each(|name| writer.bucket(name, []))?;
    writer.finish()
}

/// A revision, and the position of a change within it.
fn encode_revision(revision: u64, position: u64) -> Vec<u8> {
    [&revision.to_be_bytes()[..], b"_", &position.to_be_bytes()].concat()
}

/// The revision in a key of the log, and whether it is that of a deletion.
pub fn decode_revision(bytes: &[u8]) -> Option<(u64, bool)> {
    let is_deletion = match bytes.get(REVISION_BYTES..)? {
        [] => false,
        [DELETION] => true,
        _ => return None,
    };
    Some((u64::from_be_bytes(field(bytes, 0)?), is_deletion))
}
