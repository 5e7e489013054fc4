//! Reads a prefix of a running etcd in pages, all at one revision.

use super::outcome::ImportError;
use crate::database::Users;
use crate::errors::EtcdError;
use crate::etcd_address::parse_endpoint;
use crate::limits::MAX_CONCURRENT_AUTH_COMMANDS;
use crate::mutex::lock;
use crate::pem::{read_certificates, read_key};
use crate::protection::Protection;
use crate::proto::auth_client::AuthClient;
use crate::proto::kv_client::KvClient;
use crate::proto::lease_client::LeaseClient;
use crate::proto::maintenance_client::MaintenanceClient;
use crate::proto::{
    AuthenticateRequest, EmptyRequest, KeyValue, LeaseTimeToLiveRequest, RangeRequest, RangeResponse, RoleRequest, StatusRequest,
    StoredRole, StoredUser, UserRequest,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_message::codec;
use pbft_services::kv::Interval;
use prost::Message;
use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Response, Status};

/// The page size to aim for, and the largest that is accepted. etcd limits a page only by its number of keys.
const TARGET_PAGE_BYTES: usize = 4 << 20;
const MAX_PAGE_BYTES: usize = 64 << 20;
/// A usual page crosses a long link within one HTTP/2 window.
const WINDOW_BYTES: u32 = 16 << 20;
/// The number of keys in the first page, which fits even if all values have etcd's maximum size, and in any later one.
const FIRST_PAGE_KEYS: i64 = 32;
const MAX_PAGE_KEYS: i64 = 8192;

/// etcd's error for a JWT from before a change of its users.
const OLD_TOKEN: &str = "etcdserver: revision of auth store is old";

/// The address and credentials of an etcd cluster.
#[derive(Clone)]
pub struct SourceConfig {
    /// The members' client URLs, or `host:port`. The first that accepts a connection is used.
    pub endpoints: Vec<String>,
    /// The PEM file of the authorities that sign etcd's certificates. TLS needs it.
    pub authorities: Option<PathBuf>,
    /// The PEM files of a client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// An etcd user's name and password.
    pub user: Option<(String, String)>,
    /// Time allowed for connecting, and for each call.
    pub timeout: Duration,
}

/// A paged read.
pub struct Server {
    channel: Channel,
    timeout: Duration,
    user: Option<(String, String)>,
    token: Mutex<Option<AsciiMetadataValue>>,
    /// The time before which each lease that was looked up cannot expire.
    expiries: Mutex<BTreeMap<i64, Instant>>,
    /// The request for the first page, without a revision.
    first: RangeRequest,
    /// The request for the next page, or `None` after the last.
    next: Option<RangeRequest>,
    /// The revision and the number of keys, as the first page reported them.
    snapshot: Option<(i64, i64)>,
    /// The protection that a gateway has reported. etcd reports none.
    reported: Option<Protection>,
}

impl SourceConfig {
    fn endpoint(&self, address: &str) -> Result<Endpoint, ImportError> {
        let invalid = |problem: &str| ImportError::Endpoint(format!("endpoint {address:?}: {problem}"));
        let scheme = if self.authorities.is_some() { "https" } else { "http" };
        let endpoint = parse_endpoint(address, scheme).map_err(invalid)?;
        if endpoint.uri().scheme_str() != Some(scheme) {
            return Err(invalid("use https:// with a CA certificate (--cacert), or http:// without one"));
        }
        let Some(authorities) = &self.authorities else { return Ok(endpoint) };
        let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read_certificates(authorities)?.0));
        if let Some((certificate, key)) = &self.identity {
            tls = tls.identity(Identity::from_pem(read_certificates(certificate)?.0, read_key(key)?.0));
        }
        endpoint.tls_config(tls).map_err(|error| invalid(&root_cause(&error)))
    }

    async fn connect(&self) -> Result<Channel, ImportError> {
        let mut problems = Vec::new();
        for address in &self.endpoints {
            let endpoint =
                self.endpoint(address)?.initial_stream_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
            match tokio::time::timeout(self.timeout, endpoint.connect()).await {
                Ok(Ok(channel)) => return Ok(channel),
                Ok(Err(error)) => problems.push(format!("{address}: {}", root_cause(&error))),
                Err(_) => problems.push(format!("{address}: no connection in time")),
            }
        }
        Err(ImportError::Source(problems.join("; ")))
    }
}

impl Server {
    pub async fn connect(config: &SourceConfig, prefix: &[u8]) -> Result<Self, ImportError> {
        let Interval { start, end } = Interval::prefix(prefix);
        let range_end = end.map_or_else(|| vec![0].into(), |end| end.0);
        let first = RangeRequest { key: start.0, range_end, limit: FIRST_PAGE_KEYS, ..RangeRequest::default() };
        let next = Some(first.clone());
        let (channel, timeout, user) = (config.connect().await?, config.timeout, config.user.clone());
        let server = Self {
            channel,
            timeout,
            user,
            token: Mutex::new(None),
            expiries: Mutex::default(),
            first,
            next,
            snapshot: None,
            reported: None,
        };
        server.log_in().await.map_err(|status| failure(&status)).map(|()| server)
    }

    /// The revision that is being read, and its number of keys under the prefix.
    pub fn snapshot(&self) -> (u64, u64) {
        self.snapshot.map_or((0, 0), |(revision, count)| (revision.unsigned_abs(), count.unsigned_abs()))
    }

    /// Reads the same entries again.
    pub fn rewind(&mut self) {
        self.next = Some(RangeRequest { revision: self.snapshot().0.cast_signed(), ..self.first.clone() });
    }

    /// Reads the prefix again, at another revision and without values.
    pub fn list_keys_at(&mut self, revision: u64) {
        self.next = Some(RangeRequest { revision: revision.cast_signed(), keys_only: true, ..self.first.clone() });
    }

    pub async fn next_page(&mut self) -> Result<Option<Vec<KeyValue>>, ImportError> {
        let Some(mut request) = self.next.take() else { return Ok(None) };
        let page = self.fetch(&mut request).await?;
        let (first_revision, _) = *self.snapshot.get_or_insert((page.header.unwrap_or_default().revision, page.count));
        let revision = if request.revision == 0 { first_revision } else { request.revision };
        if let Some(last) = page.kvs.last().filter(|_| page.more) {
            let is_small = page.encoded_len() < TARGET_PAGE_BYTES;
            let limit = if is_small { request.limit.saturating_mul(2) } else { request.limit / 2 }.clamp(1, MAX_PAGE_KEYS);
            self.next = Some(RangeRequest { key: [&*last.key, &[0]].concat().into(), revision, limit, ..request });
        }
        Ok(Some(page.kvs))
    }

    /// Fetches a page, lowering the request's limit until the page is small enough.
    async fn fetch(&self, request: &mut RangeRequest) -> Result<RangeResponse, ImportError> {
        loop {
            match self.range(request.clone()).await {
                Err(status) if is(&status, EtcdError::Compacted) => {
                    let problem = format!("it has compacted revision {} during the import: pause its compaction", request.revision);
                    return Err(ImportError::Source(problem));
                }
                Err(status) if matches!(status.code(), Code::OutOfRange | Code::ResourceExhausted) && request.limit > 1 => {
                    request.limit = (request.limit / 8).max(1);
                }
                result => return result.map_err(|status| failure(&status)),
            }
        }
    }

    /// The revision that etcd has now.
    pub async fn current_revision(&self) -> Result<u64, ImportError> {
        Ok(self.count(&self.first.key).await?.header.unwrap_or_default().revision.unsigned_abs())
    }

    /// Whether a key whose lease has ended is permanent. That happens only behind a gateway, to a key that was guarded at the time.
    pub async fn has_outlived_lease(&self, key: &[u8]) -> Result<bool, ImportError> {
        Ok(self.reported.is_some() && self.count(key).await?.count > 0)
    }

    async fn count(&self, key: &[u8]) -> Result<RangeResponse, ImportError> {
        let request = RangeRequest { key: key.to_vec().into(), count_only: true, ..RangeRequest::default() };
        self.range(request).await.map_err(|status| failure(&status))
    }

    /// The protection of the keys. `users` are those that etcd has listed.
    pub async fn protection(&mut self, users: Option<&Users>) -> Result<Protection, ImportError> {
        let client = |channel| MaintenanceClient::new(channel).max_decoding_message_size(MAX_PAGE_BYTES);
        let send = |channel, request| async move { client(channel).status(request).await };
        let status = if_allowed(self.call(StatusRequest { pbft_protection: true }, send).await)?.unwrap_or_default();
        if status.pbft_protection.is_empty() {
            // Every gateway reports the Raft term 1, whereas etcd's first leader has the term 2.
            if status.raft_term == 1 {
                return Err(ImportError::UnknownProtection);
            }
            return Ok(Protection::of_etcd(self.needs_login(users).await?));
        }
        let unreadable = |_| ImportError::Source("its gateway's report of guards and seals is malformed".to_owned());
        let reported = codec::decode(&status.pbft_protection).map_err(unreadable)?;
        Ok(Protection::clone(self.reported.insert(reported)))
    }

    async fn needs_login(&self, users: Option<&Users>) -> Result<bool, ImportError> {
        let send = |channel, request| async move { AuthClient::new(channel).auth_status(request).await };
        Ok(match if_allowed(self.call(EmptyRequest {}, send).await)? {
            Some(status) => status.enabled,
            // etcd 3.4 lacks the call. Any etcd hides its users only if it asks for logins.
            None => users.is_none_or(|all| !all.users.is_empty()),
        })
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let client = |channel| KvClient::new(channel).max_decoding_message_size(MAX_PAGE_BYTES);
        self.call(request, |channel, request| async move { client(channel).range(request).await }).await
    }

    /// The ids of all leases, or of none if etcd does not list them for this user.
    pub async fn lease_ids(&self) -> Result<Vec<i64>, ImportError> {
        let client = |channel| LeaseClient::new(channel).max_decoding_message_size(MAX_PAGE_BYTES);
        let listed =
            self.call(EmptyRequest {}, |channel, request| async move { client(channel).lease_leases(request).await }).await;
        Ok(if_allowed(listed)?.into_iter().flat_map(|listed| listed.leases).map(|lease| lease.id).collect())
    }

    /// The seconds for which a lease was granted, or `None` if it has ended.
    pub async fn granted_ttl(&self, id: i64) -> Result<Option<u64>, ImportError> {
        let send = |channel, request| async move { LeaseClient::new(channel).lease_time_to_live(request).await };
        let asked = Instant::now();
        let lease = self.call(LeaseTimeToLiveRequest { id, keys: false }, send).await.map_err(|status| failure(&status))?;
        let Ok(left) = u64::try_from(lease.ttl) else { return Ok(None) };
        // The source has rounded the seconds.
        if let Some(expiry) = asked.checked_add(Duration::from_secs(left.saturating_sub(1))) {
            lock(&self.expiries).insert(id, expiry);
        }
        Ok(lease.granted_ttl.try_into().ok())
    }

    /// Whether a lease has ended, and cannot be shown to have been revoked before its time.
    pub async fn has_expired(&self, id: i64) -> Result<bool, ImportError> {
        let has_ended = self.granted_ttl(id).await?.is_none();
        Ok(has_ended && lock(&self.expiries).get(&id).is_none_or(|expiry| *expiry <= Instant::now()))
    }

    /// The roles and users, or `None` if etcd does not list them for this user.
    pub async fn users(&self) -> Result<Option<Users>, ImportError> {
        let roles =
            self.call(EmptyRequest {}, |channel, request| async move { AuthClient::new(channel).role_list(request).await }).await;
        let Some(roles) = if_allowed(roles)? else { return Ok(None) };
        self.describe_users(roles.roles).await.map(Some).map_err(|status| failure(&status))
    }

    async fn describe_users(&self, roles: Vec<String>) -> Result<Users, Status> {
        let roles = stream::iter(roles).map(|name| self.role(name)).buffered(MAX_CONCURRENT_AUTH_COMMANDS).try_collect().await?;
        let send = |channel, request| async move { AuthClient::new(channel).user_list(request).await };
        let names = self.call(EmptyRequest {}, send).await?.users;
        let users = stream::iter(names).map(|name| self.user(name)).buffered(MAX_CONCURRENT_AUTH_COMMANDS).try_collect().await?;
        Ok(Users { roles, users })
    }

    async fn role(&self, name: String) -> Result<StoredRole, Status> {
        let send = |channel, request| async move { AuthClient::new(channel).role_get(request).await };
        let permissions = self.call(RoleRequest { role: name.clone() }, send).await?.perm;
        Ok(StoredRole { name, permissions })
    }

    async fn user(&self, name: String) -> Result<StoredUser, Status> {
        let send = |channel, request| async move { AuthClient::new(channel).user_get(request).await };
        let roles = self.call(UserRequest { name: name.clone() }, send).await?.roles;
        Ok(StoredUser { name, roles })
    }

    async fn log_in(&self) -> Result<(), Status> {
        let Some((name, password)) = self.user.clone() else { return Ok(()) };
        match self.in_time(AuthClient::new(self.channel.clone()).authenticate(AuthenticateRequest { name, password })).await {
            Ok(response) => *lock(&self.token) = response.token.parse().ok(),
            Err(status) if is(&status, EtcdError::AuthNotEnabled) => {}
            Err(status) => return Err(status),
        }
        Ok(())
    }

    /// Sends a message with the user's token. A token lasts only minutes, so the user logs in again if it is refused.
    async fn call<T: Clone, U, F>(&self, message: T, send: impl Fn(Channel, Request<T>) -> F) -> Result<U, Status>
    where
        F: Future<Output = Result<Response<U>, Status>>,
    {
        let attempt = || {
            let mut request = Request::new(message.clone());
            if let Some(token) = lock(&self.token).clone() {
                request.metadata_mut().insert("token", token);
            }
            self.in_time(send(self.channel.clone(), request))
        };
        match attempt().await {
            Err(status) if is(&status, EtcdError::InvalidToken) || status.message() == OLD_TOKEN => {
                self.log_in().await?;
                attempt().await
            }
            result => result,
        }
    }

    async fn in_time<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
        let response =
            tokio::time::timeout(self.timeout, call).await.map_err(|_| Status::deadline_exceeded("no answer in time"))?;
        Ok(response?.into_inner())
    }
}

/// The result of an optional call, or `None` if etcd lacks it or denies it to this user.
fn if_allowed<T>(result: Result<T, Status>) -> Result<Option<T>, ImportError> {
    match result {
        Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unimplemented | Code::FailedPrecondition) => Ok(None),
        result => result.map(Some).map_err(|status| failure(&status)),
    }
}

fn is(status: &Status, error: EtcdError) -> bool {
    status.message() == Status::from(error).message()
}

fn failure(status: &Status) -> ImportError {
    ImportError::Source(match status.source() {
        Some(cause) => format!("{}: check the endpoint and the TLS options", root_cause(cause)),
        None => status.message().to_owned(),
    })
}

/// The innermost error. The outer ones say only "transport error".
pub(crate) fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
