//! A minimal client of etcd's API, with which the benchmark drives etcd and the gateway alike.

use crate::etcd_address::parse_endpoint;
use crate::import::root_cause;
use crate::proto::kv_client::KvClient;
use crate::proto::{PutRequest, RangeRequest};
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// One gRPC connection, without TLS. Clones share it. A failed call returns the name of its error.
#[derive(Clone)]
pub struct EtcdClient(KvClient<Channel>);

impl EtcdClient {
    /// Returns the address if [`connect`](Self::connect) accepts its form.
    pub fn check_address(address: &str) -> Result<String, &'static str> {
        plain_endpoint(address).map(|_| address.to_owned())
    }

    /// Connects to `host:port` or an `http://` URL. `timeout` applies to that, and to each call.
    pub async fn connect(address: &str, timeout: Duration) -> Result<Self, String> {
        let endpoint = plain_endpoint(address)?.connect_timeout(timeout).timeout(timeout);
        endpoint.connect().await.map(|channel| Self(KvClient::new(channel))).map_err(|error| root_cause(&error))
    }

    /// Writes a key.
    pub async fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), &'static str> {
        let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        self.0.clone().put(request).await.map(drop).map_err(name)
    }

    /// Reads a key linearizably, and returns whether it exists.
    pub async fn get(&self, key: Vec<u8>) -> Result<bool, &'static str> {
        let request = RangeRequest { key: key.into(), ..RangeRequest::default() };
        self.0.clone().range(request).await.map(|response| !response.get_ref().kvs.is_empty()).map_err(name)
    }
}

fn plain_endpoint(address: &str) -> Result<Endpoint, &'static str> {
    let endpoint = parse_endpoint(address, "http")?;
    (endpoint.uri().scheme_str() == Some("http")).then_some(endpoint).ok_or("only http:// is supported, without TLS")
}

fn name(status: Status) -> &'static str {
    match status.code() {
        Code::Cancelled | Code::DeadlineExceeded => "DeadlineExceeded",
        Code::InvalidArgument | Code::OutOfRange => "InvalidArgument",
        Code::PermissionDenied | Code::Unauthenticated => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::Unavailable => "Unavailable",
        _ => "Unknown",
    }
}
