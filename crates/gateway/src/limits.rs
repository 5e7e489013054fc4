//! The gateway's fixed limits. Those that depend on its memory are in `budgets`. `docs/use/etcd.md` lists the main ones.

use std::time::Duration;

/// Open connections of clients, if the memory and the open files allow as many.
pub const MAX_CONNECTIONS: usize = 4096;
/// Further connections to the URLs that serve only metrics and health checks. Clients thus cannot lock the monitoring out.
pub const MAX_METRICS_CONNECTIONS: usize = 32;
/// Concurrent calls and streams on one HTTP/2 connection.
pub const MAX_CALLS_PER_CONNECTION: u32 = 2048;
/// Unanswered groups of renewals on one keep-alive stream, and the renewals in a group.
pub const MAX_RENEWAL_GROUPS: usize = 64;
pub const MAX_GROUP_RENEWALS: usize = 1024;
/// A group may always have this many, so that clients which read no answers cannot make the leases of others expire.
pub const MIN_GROUP_RENEWALS: usize = 16;
/// The requests that one stream buffers while it is busy with earlier ones. Beyond them, flow control makes the client wait.
pub const MAX_BACKLOG_BYTES: usize = 1 << 20;
/// Passwords that wait to be hashed. One is hashed at a time, so wrong passwords in bulk take at most one core.
pub const MAX_WAITING_PASSWORDS: usize = MAX_CONNECTIONS;
/// Tokens whose last use is remembered. A further one is valid for [`TOKEN_LIFETIME`] from its issue.
pub const MAX_ACTIVE_TOKENS: usize = 65_536;
/// The time for which a token is valid after its issue, or after its last use at this gateway.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(300);
/// The size of a call's idempotency key.
pub const MAX_IDEMPOTENCY_KEY_BYTES: usize = 255;
/// No idempotency key is forgotten sooner. New keys are refused instead.
pub const MIN_IDEMPOTENCY_KEY_LIFETIME: Duration = Duration::from_secs(600);
/// The size of a response that is kept with its idempotency key. For a larger one, a retry asks the replicas.
pub const MAX_REMEMBERED_ANSWER_BYTES: usize = 256;

/// The size of a request as protobuf, unless it is configured. This is etcd's default.
pub const MAX_REQUEST_BYTES: usize = 1536 << 10;
/// A gRPC message is still read if it exceeds the limit by this much, so that it gets etcd's error.
pub const GRPC_MARGIN_BYTES: usize = 512 << 10;
/// The size of a request's headers.
pub const MAX_HEADER_BYTES: u32 = 16 << 10;
/// Operations in a transaction, counted as etcd does, unless it is configured.
pub const MAX_TXN_OPERATIONS: usize = 128;
/// Comparisons and operations in a transaction and all that are nested in it, unless the configured limit needs more.
pub const MAX_TXN_TOTAL_OPERATIONS: usize = 4096;
/// Levels of nested transactions, the outermost included.
pub const MAX_TXN_DEPTH: usize = 32;
/// The size of the response to a range. gRPC's clients accept no more.
pub const MAX_RANGE_BYTES: usize = i32::MAX as usize;
/// The memory that an entry or event needs besides its keys and values.
pub const ENTRY_OVERHEAD_BYTES: usize = 128;
/// Requests of one watch stream that share a read of the store's status.
pub const MAX_SHARED_CREATIONS: usize = 512;
/// Commands on leases that a snapshot or an import has in flight.
pub const MAX_CONCURRENT_LEASE_COMMANDS: usize = 1024;
/// Users or roles that an import copies at once.
pub const MAX_CONCURRENT_AUTH_COMMANDS: usize = 64;

/// Messages up to this size are exempt from the budgets of large ones, which could otherwise starve them.
pub const SMALL_MESSAGE_BYTES: usize = 16 << 10;
/// Pages of older events that are kept for watchers that are catching up. They are searched one by one.
pub const MAX_CACHED_PAGES: usize = 256;
/// A page of older events ends with the step that takes it to this size.
pub const CATCH_UP_BYTES: usize = 4 << 20;
/// The size of a watch response. A larger revision is sent alone, in fragments if the watcher allows them.
pub const WATCH_RESPONSE_BYTES: usize = 1 << 20;

/// Time allowed for a TLS handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time allowed for receiving a request.
pub const RECEIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which a connection is closed if the client's host does not answer, or accepts none of the pending data.
pub const PEER_TIMEOUT: Duration = Duration::from_secs(45);
/// The time for which a client may leave a part of a snapshot or of a large range unread.
pub const DOWNLOAD_STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The time after which an unread watch response costs its client the connection, if others are waiting for the memory.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(2);
