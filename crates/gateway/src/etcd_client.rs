//! A minimal client of etcd's API, with which the benchmark drives etcd and the gateway alike.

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
    /// Connects to `host:port` or an `http://` URL. `timeout` applies to that, and to each call.
    pub async fn connect(address: &str, timeout: Duration) -> Result<Self, String> {
        let url = if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
        let endpoint = Endpoint::from_shared(url).ok().filter(|endpoint| endpoint.uri().scheme_str() == Some("http"));
        let endpoint = endpoint.ok_or("write a URL such as http://127.0.0.1:2379")?.connect_timeout(timeout).timeout(timeout);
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
