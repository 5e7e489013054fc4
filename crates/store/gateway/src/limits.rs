//! The gateway's limits. `docs/use/etcd.md` lists the main ones.

use std::time::Duration;

/// Open connections. At the limit, a new one replaces the oldest that has no call in progress.
pub const MAX_CONNECTIONS: usize = 4096;
/// Concurrent calls and streams on one HTTP/2 connection.
pub const MAX_CALLS_PER_CONNECTION: u32 = 2048;
/// Unary calls in progress, and separately lease renewals: slow calls must not make leases expire.
pub const MAX_CALLS: usize = 8192;
/// Open keep-alive streams, and separately all other streams: watches must not keep leases from being renewed.
pub const MAX_STREAMS: usize = 8192;
/// Calls of Lock and Campaign that wait. They have a limit of their own, so that they cannot keep the holder from unlocking.
pub const MAX_CONTENDERS: usize = 8192;
/// Watchers. One counts once more for each KiB of its key and range end.
pub const MAX_WATCHERS: usize = 65_536;
/// Unanswered groups of renewals on one keep-alive stream, and the renewals in a group.
pub const MAX_RENEWAL_GROUPS: usize = 64;
pub const MAX_GROUP_RENEWALS: usize = 1024;
/// A group may always have this many, so that clients which read no answers cannot make the leases of others expire.
pub const MIN_GROUP_RENEWALS: usize = 16;
/// Further renewals of all streams whose answers have yet to be read.
pub const MAX_GROUPED_RENEWALS: usize = 1 << 20;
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
/// The latest idempotency keys that are always remembered. Up to as many older ones are too.
pub const IDEMPOTENCY_KEYS: usize = 250_000;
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
/// Memory for the responses of more than one page. The rest of them goes to temporary files.
pub const SPOOL_MEMORY_BYTES: usize = 256 << 20;
/// The memory that an entry or event needs besides its keys and values.
pub const ENTRY_OVERHEAD_BYTES: usize = 128;
/// Sorted ranges that are read at once, and separately pages of RangeStream.
pub const MAX_CONCURRENT_RANGES: usize = 32;
/// Ranges of more than one page that are read or sent at once. It bounds their temporary files. As many RangeStream calls
/// may hold pages that their clients have not asked for yet.
pub const MAX_CONCURRENT_LARGE_RANGES: usize = 8;
/// Requests of one watch stream that share a read of the store's status.
pub const MAX_SHARED_CREATIONS: usize = 512;
/// Snapshots and hashes that are made at once. Each reads all of its caller's keys.
pub const MAX_CONCURRENT_SCANS: usize = 2;
/// Commands on leases that a snapshot or an import has in flight.
pub const MAX_CONCURRENT_LEASE_COMMANDS: usize = 1024;
/// Users or roles that an import copies at once.
pub const MAX_CONCURRENT_AUTH_COMMANDS: usize = 64;

/// Messages up to this size are exempt from the budgets of large ones, which could otherwise starve them.
pub const SMALL_MESSAGE_BYTES: usize = 16 << 10;
/// Memory for the large requests in progress, and for the backlogs of streams.
pub const REQUEST_BUDGET_BYTES: usize = 256 << 20;
/// Memory for the large responses that clients have yet to read.
pub const RESPONSE_BUDGET_BYTES: usize = 512 << 20;
/// Memory for the small responses to unary calls that clients have yet to read.
pub const SMALL_RESPONSE_BUDGET_BYTES: usize = 128 << 20;
/// Memory for the large watch responses that clients have yet to read.
pub const STREAM_BUDGET_BYTES: usize = 64 << 20;
/// Memory for the most recent events.
pub const EVENT_RING_BYTES: usize = 32 << 20;
/// Memory for older events that were fetched for watchers that are catching up.
pub const EVENT_CACHE_BYTES: usize = 64 << 20;
/// Pages in that memory. They are searched one by one.
pub const MAX_CACHED_PAGES: usize = 256;
/// Pages of older events that are fetched at once.
pub const MAX_CONCURRENT_CATCH_UPS: usize = 8;
/// Such a page ends with the step that takes it to this size.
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
