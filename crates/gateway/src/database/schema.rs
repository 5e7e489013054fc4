//! The buckets and records that etcd keeps in its database.

use super::pages::field;
use super::writer::{Layout, Writer};
use crate::protection::Protection;
use crate::proto::{StoredLease, StoredRole, StoredUser};
use pbft_message::codec;
use prost::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Write};

/// The log of changes, by revision.
pub const KEYS: &str = "key";
pub const LEASES: &str = "lease";
pub const META: &str = "meta";
pub const ROLES: &str = "authRoles";
pub const USERS: &str = "authUsers";
pub const AUTH: &str = "auth";
/// The gateway's own bucket. etcd ignores it, and keeps it in its own snapshots.
pub const OWN: &str = "pbft";
const EMPTY_BUCKETS: [&str; 4] = ["alarm", "cluster", "members", "members_removed"];

/// Keys in [`AUTH`]. The first has the value 1 if etcd asks for a login.
pub const AUTH_ENABLED: &str = "authEnabled";
const AUTH_REVISION: &str = "authRevision";
/// The key in [`OWN`] whose value is an encoded [`Protection`]. Its last character is the version of that format.
pub const PROTECTION: &str = "protection1";

/// Keys in [`META`]. etcd's revision is at least that of its last compaction, even if no record has it.
pub const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
const FINISHED_COMPACTION: &str = "finishedCompactRev";
/// The key in [`META`] that every database of etcd has, and none that a gateway has written.
pub const CONSISTENT_INDEX: &str = "consistent_index";

/// The last byte of a deletion's key in the log.
const DELETION: u8 = b't';
/// The size of a key in the log, without that byte.
const REVISION_BYTES: usize = 17;

/// One change in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub revision: u64,
    pub is_deletion: bool,
    /// The entry as protobuf. That of a deletion has only the key.
    #[serde(with = "serde_bytes")]
    pub entry: Vec<u8>,
}

/// The roles and users of a database or a running etcd, without passwords.
#[derive(Clone, Default)]
pub struct Users {
    pub roles: Vec<StoredRole>,
    pub users: Vec<StoredUser>,
}

/// The parts of a database besides its records.
pub struct Contents {
    /// The revision at which it is compacted.
    pub revision: u64,
    /// The granted time to live of each lease.
    pub leases: BTreeMap<u64, u64>,
    pub users: Users,
    pub protection: Protection,
}

/// Writes a database. `records` must ascend by revision.
pub fn write_database(
    output: &mut dyn Write,
    layout: Layout,
    records: impl Iterator<Item = io::Result<Record>>,
    contents: &Contents,
) -> io::Result<Layout> {
    let Contents { revision, leases, users, protection } = contents;
    let (mut writer, mut last) = (Writer::start(output, layout)?, (0, 0_u64));
    let mut pair = |Record { revision, is_deletion, entry }: Record| {
        last = (revision, if revision == last.0 { last.1.saturating_add(1) } else { 0 });
        (encode_revision(revision, last.1).into_iter().chain(is_deletion.then_some(DELETION)).collect(), entry)
    };
    writer.bucket(KEYS, records.map(|record| record.map(&mut pair)))?;
    let lease = |id: u64, ttl: u64| StoredLease { id: id.cast_signed(), ttl: ttl.cast_signed() }.encode_to_vec();
    writer.bucket(LEASES, leases.iter().map(|(id, ttl)| Ok((id.to_be_bytes().into(), lease(*id, *ttl)))))?;
    let compactions = [FINISHED_COMPACTION, SCHEDULED_COMPACTION].into_iter().filter(|_| *revision > 1);
    writer.bucket(META, compactions.map(|name| Ok((name.into(), encode_revision(*revision, 0)))))?;
    write_named(&mut writer, ROLES, users.roles.iter().map(|role| (role.name.as_str(), role.encode_to_vec())))?;
    write_named(&mut writer, USERS, users.users.iter().map(|user| (user.name.as_str(), user.encode_to_vec())))?;
    let auth = [(AUTH_ENABLED, vec![protection.has_logins().into()]), (AUTH_REVISION, 1_u64.to_be_bytes().into())];
    write_named(&mut writer, AUTH, auth)?;
    write_named(&mut writer, OWN, [(PROTECTION, codec::encode(protection))])?;
    EMPTY_BUCKETS.into_iter().try_for_each(|name| writer.bucket(name, []))?;
    writer.finish()
}

/// Writes a small bucket, whose keys may come in any order.
fn write_named<'a>(writer: &mut Writer<'_>, bucket: &str, values: impl IntoIterator<Item = (&'a str, Vec<u8>)>) -> io::Result<()> {
    writer.bucket(bucket, BTreeMap::from_iter(values).into_iter().map(|(name, value)| Ok((name.into(), value))))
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
