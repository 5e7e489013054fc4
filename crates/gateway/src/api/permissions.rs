//! Converts permissions between etcd's form and the store's.

use crate::proto::permission::Type;
use crate::proto::{self};
use pbft_message::Blob;
use pbft_services::kv::Permission;

/// Converts a permission of etcd's. One of an unknown type allows nothing.
pub fn permission(given: proto::Permission) -> Permission {
    let allows = |kind: Type| [kind.into(), Type::Readwrite.into()].contains(&given.perm_type);
    Permission { read: allows(Type::Read), write: allows(Type::Write), key: Blob(given.key), range_end: Blob(given.range_end) }
}

pub(super) fn etcd_permission(Permission { key, range_end, read, write }: Permission) -> proto::Permission {
    let kind = match (read, write) {
        (true, true) => Type::Readwrite,
        (true, false) => Type::Read,
        (false, _) => Type::Write,
    };
    proto::Permission { perm_type: kind.into(), key: key.0, range_end: range_end.0 }
}
