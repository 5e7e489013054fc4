//! The methods of etcd's API, with their gRPC names and JSON paths.

pub const KV: &str = "etcdserverpb.KV";
pub const WATCH: &str = "etcdserverpb.Watch";
pub const LEASE: &str = "etcdserverpb.Lease";
pub const MAINTENANCE: &str = "etcdserverpb.Maintenance";
pub const CLUSTER: &str = "etcdserverpb.Cluster";
pub const AUTH: &str = "etcdserverpb.Auth";
pub const LOCK: &str = "v3lockpb.Lock";
pub const ELECTION: &str = "v3electionpb.Election";
pub const HEALTH: &str = "grpc.health.v1.Health";
/// The calls of a service other than the store, which have only a JSON path.
pub const CALLS: &str = "pbft.Calls";

/// The prefixes of the JSON paths. Older clients use the last two.
const JSON_PREFIXES: [&str; 3] = ["/v3/", "/v3beta/", "/v3alpha/"];

/// A method of a gRPC service.
#[derive(Debug)]
pub struct Method {
    pub service: &'static str,
    pub name: &'static str,
    pub kind: Kind,
    json_paths: &'static [&'static str],
}

/// The form of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A unary call that changes nothing.
    Read,
    /// A unary call that may change the store.
    Write,
    /// A unary call that waits for other clients.
    Waiting,
    ServerStream,
    BidirectionalStream,
}

const fn method(service: &'static str, name: &'static str, kind: Kind, json_paths: &'static [&'static str]) -> Method {
    Method { service, name, kind, json_paths }
}

/// Stands for any request that names no method.
pub static OTHER: Method = method("Other", "Other", Kind::Read, &[]);

static CALL: Method = method(CALLS, "Call", Kind::Write, &[]);
static FEED: Method = method(CALLS, "Calls", Kind::ServerStream, &[]);
static STATE: Method = method(CALLS, "State", Kind::ServerStream, &[]);

/// The most frequent come first.
static METHODS: &[Method] = &[
    method(KV, "Range", Kind::Read, &["kv/range"]),
    method(KV, "Put", Kind::Write, &["kv/put"]),
    method(KV, "DeleteRange", Kind::Write, &["kv/deleterange"]),
    method(KV, "Txn", Kind::Write, &["kv/txn"]),
    method(KV, "Compact", Kind::Write, &["kv/compaction"]),
    method(KV, "RangeStream", Kind::ServerStream, &[]),
    method(WATCH, "Watch", Kind::BidirectionalStream, &["watch"]),
    method(LEASE, "LeaseGrant", Kind::Write, &["lease/grant"]),
    method(LEASE, "LeaseRevoke", Kind::Write, &["lease/revoke", "kv/lease/revoke"]),
    method(LEASE, "LeaseKeepAlive", Kind::BidirectionalStream, &["lease/keepalive"]),
    method(LEASE, "LeaseTimeToLive", Kind::Read, &["lease/timetolive", "kv/lease/timetolive"]),
    method(LEASE, "LeaseLeases", Kind::Read, &["lease/leases", "kv/lease/leases"]),
    method(MAINTENANCE, "Status", Kind::Read, &["maintenance/status"]),
    method(MAINTENANCE, "Alarm", Kind::Read, &["maintenance/alarm"]),
    method(MAINTENANCE, "Defragment", Kind::Read, &["maintenance/defragment"]),
    method(MAINTENANCE, "Hash", Kind::Read, &["maintenance/hash"]),
    method(MAINTENANCE, "HashKV", Kind::Read, &["maintenance/hashkv"]),
    method(MAINTENANCE, "Snapshot", Kind::ServerStream, &["maintenance/snapshot"]),
    method(MAINTENANCE, "MoveLeader", Kind::Read, &["maintenance/transfer-leadership"]),
    method(MAINTENANCE, "Downgrade", Kind::Write, &["maintenance/downgrade"]),
    method(CLUSTER, "MemberList", Kind::Read, &["cluster/member/list"]),
    method(CLUSTER, "MemberAdd", Kind::Write, &["cluster/member/add"]),
    method(CLUSTER, "MemberRemove", Kind::Write, &["cluster/member/remove"]),
    method(CLUSTER, "MemberUpdate", Kind::Write, &["cluster/member/update"]),
    method(CLUSTER, "MemberPromote", Kind::Write, &["cluster/member/promote"]),
    method(LOCK, "Lock", Kind::Waiting, &["lock/lock"]),
    method(LOCK, "Unlock", Kind::Write, &["lock/unlock"]),
    method(ELECTION, "Campaign", Kind::Waiting, &["election/campaign"]),
    method(ELECTION, "Proclaim", Kind::Write, &["election/proclaim"]),
    method(ELECTION, "Leader", Kind::Read, &["election/leader"]),
    method(ELECTION, "Observe", Kind::ServerStream, &["election/observe"]),
    method(ELECTION, "Resign", Kind::Write, &["election/resign"]),
    method(AUTH, "AuthStatus", Kind::Read, &["auth/status"]),
    method(AUTH, "Authenticate", Kind::Read, &["auth/authenticate"]),
    method(AUTH, "AuthEnable", Kind::Write, &["auth/enable"]),
    method(AUTH, "AuthDisable", Kind::Write, &["auth/disable"]),
    method(AUTH, "UserAdd", Kind::Write, &["auth/user/add"]),
    method(AUTH, "UserGet", Kind::Read, &["auth/user/get"]),
    method(AUTH, "UserList", Kind::Read, &["auth/user/list"]),
    method(AUTH, "UserDelete", Kind::Write, &["auth/user/delete"]),
    method(AUTH, "UserChangePassword", Kind::Write, &["auth/user/changepw"]),
    method(AUTH, "UserGrantRole", Kind::Write, &["auth/user/grant"]),
    method(AUTH, "UserRevokeRole", Kind::Write, &["auth/user/revoke"]),
    method(AUTH, "RoleAdd", Kind::Write, &["auth/role/add"]),
    method(AUTH, "RoleGet", Kind::Read, &["auth/role/get"]),
    method(AUTH, "RoleList", Kind::Read, &["auth/role/list"]),
    method(AUTH, "RoleDelete", Kind::Write, &["auth/role/delete"]),
    method(AUTH, "RoleGrantPermission", Kind::Write, &["auth/role/grant"]),
    method(AUTH, "RoleRevokePermission", Kind::Write, &["auth/role/revoke"]),
    method(HEALTH, "Check", Kind::Read, &[]),
    method(HEALTH, "Watch", Kind::ServerStream, &[]),
];

/// The method at a gRPC path.
pub fn at_grpc_path(path: &str) -> Option<&'static Method> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    METHODS.iter().find(|method| method.name == name && method.service == service)
}

/// The method at a JSON path.
pub fn at_json_path(path: &str) -> Option<&'static Method> {
    match path {
        "/v1/call" => return Some(&CALL),
        "/v1/calls" => return Some(&FEED),
        "/v1/state" => return Some(&STATE),
        _ => {}
    }
    let path = JSON_PREFIXES.iter().find_map(|prefix| path.strip_prefix(prefix))?;
    METHODS.iter().find(|method| method.json_paths.contains(&path))
}
