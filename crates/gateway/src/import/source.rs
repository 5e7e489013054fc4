//! Reads a prefix of a running etcd in pages, all at one revision.

use super::outcome::ImportError;
use crate::errors::EtcdError;
use crate::etcd_address::parse_endpoint;
use crate::pem::{read_certificates, read_key};
use crate::proto::auth_client::AuthClient;
use crate::proto::kv_client::KvClient;
use crate::proto::lease_client::LeaseClient;
use crate::proto::{
    AuthenticateRequest, EmptyRequest, KeyValue, LeaseTimeToLiveRequest, Permission, RangeRequest, RangeResponse, RoleRequest,
    UserRequest,
};
use prost::Message;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Status};

/// The page size to aim for, and the largest that is accepted. etcd limits a page only by its number of keys.
const TARGET_PAGE_BYTES: usize = 4 << 20;
const MAX_PAGE_BYTES: usize = 64 << 20;
/// The number of keys in the first page, which fits even if all values have etcd's maximum size, and in any later one.
const FIRST_PAGE_KEYS: i64 = 32;
const MAX_PAGE_KEYS: i64 = 8192;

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
pub struct Source {
    channel: Channel,
    timeout: Duration,
    token: Option<AsciiMetadataValue>,
    /// The request for the next page, or `None` after the last.
    next: Option<RangeRequest>,
    /// The revision and the number of keys, as the first page reported them.
    snapshot: Option<(i64, i64)>,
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
            match tokio::time::timeout(self.timeout, self.endpoint(address)?.connect()).await {
                Ok(Ok(channel)) => return Ok(channel),
                Ok(Err(error)) => problems.push(format!("{address}: {}", root_cause(&error))),
                Err(_) => problems.push(format!("{address}: no connection in time")),
            }
        }
        Err(ImportError::Source(problems.join("; ")))
    }
}

impl Source {
    pub async fn connect(config: &SourceConfig, prefix: &[u8]) -> Result<Self, ImportError> {
        let key = if prefix.is_empty() { vec![0] } else { prefix.to_vec() };
        let range_end = prefix_end(prefix).into();
        let first = RangeRequest { key: key.into(), range_end, limit: FIRST_PAGE_KEYS, ..RangeRequest::default() };
        let mut source =
            Self { channel: config.connect().await?, timeout: config.timeout, token: None, next: Some(first), snapshot: None };
        if let Some((name, password)) = config.user.clone() {
            match source.call(source.auth().authenticate(AuthenticateRequest { name, password })).await {
                Ok(response) => source.token = response.token.parse().ok(),
                Err(status) if is(&status, EtcdError::AuthNotEnabled) => {}
                Err(status) => return Err(failure(&status)),
            }
        }
        Ok(source)
    }

    /// The revision that is being read, and its number of keys under the prefix.
    pub fn snapshot(&self) -> (u64, u64) {
        self.snapshot.map_or((0, 0), |(revision, count)| (revision.unsigned_abs(), count.unsigned_abs()))
    }

    pub async fn next_page(&mut self) -> Result<Option<Vec<KeyValue>>, ImportError> {
        let Some(mut request) = self.next.take() else { return Ok(None) };
        let page = self.fetch(&mut request).await?;
        let (revision, _) = *self.snapshot.get_or_insert((page.header.unwrap_or_default().revision, page.count));
        if let Some(last) = page.kvs.last().filter(|_| page.more) {
            let is_small = page.encoded_len() < TARGET_PAGE_BYTES;
            let limit = if is_small { request.limit.saturating_mul(2) } else { request.limit / 2 }.clamp(1, MAX_PAGE_KEYS);
            self.next = Some(RangeRequest { key: [&*last.key, &[0]].concat().into(), revision, limit, ..request });
        }
        Ok(Some(page.kvs))
    }

    /// Fetches a page, lowering the request's limit until the page is small enough.
    async fn fetch(&self, request: &mut RangeRequest) -> Result<RangeResponse, ImportError> {
        let mut kv = KvClient::new(self.channel.clone()).max_decoding_message_size(MAX_PAGE_BYTES);
        loop {
            match self.call(kv.range(self.authorised(request.clone()))).await {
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

    /// The whole seconds that a lease has left, or `None` if it has ended.
    pub async fn remaining_ttl(&mut self, id: i64) -> Result<Option<u64>, ImportError> {
        let mut leases = LeaseClient::new(self.channel.clone());
        let response = self.call(leases.lease_time_to_live(self.authorised(LeaseTimeToLiveRequest { id, keys: false }))).await;
        Ok(response.map_err(|status| failure(&status))?.ttl.try_into().ok())
    }

    /// The names of the roles and of the users, or `None` if the source does not list them for this user.
    pub async fn roles_and_users(&self) -> Result<Option<[Vec<String>; 2]>, ImportError> {
        let roles = match self.call(self.auth().role_list(self.authorised(EmptyRequest {}))).await {
            Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unimplemented | Code::FailedPrecondition) => {
                return Ok(None);
            }
            listed => listed.map_err(|status| failure(&status))?.roles,
        };
        let listed = self.call(self.auth().user_list(self.authorised(EmptyRequest {}))).await;
        Ok(Some([roles, listed.map_err(|status| failure(&status))?.users]))
    }

    pub async fn permissions_of(&self, role: &str) -> Result<Vec<Permission>, ImportError> {
        let response = self.call(self.auth().role_get(self.authorised(RoleRequest { role: role.to_owned() }))).await;
        Ok(response.map_err(|status| failure(&status))?.perm)
    }

    pub async fn roles_of(&self, user: &str) -> Result<Vec<String>, ImportError> {
        let response = self.call(self.auth().user_get(self.authorised(UserRequest { name: user.to_owned() }))).await;
        Ok(response.map_err(|status| failure(&status))?.roles)
    }

    fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel.clone())
    }

    fn authorised<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    async fn call<T>(&self, call: impl Future<Output = Result<tonic::Response<T>, Status>>) -> Result<T, Status> {
        let response =
            tokio::time::timeout(self.timeout, call).await.map_err(|_| Status::deadline_exceeded("no answer in time"))?;
        Ok(response?.into_inner())
    }
}

/// The `range_end` that selects a prefix.
fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return end;
        }
    }
    vec![0]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_at_the_next_possible_prefix() {
        assert_eq!([&b"a/"[..], b"a\xff", b"\xff", b""].map(prefix_end), [&b"a0"[..], b"b", b"\0", b"\0"]);
    }
}
