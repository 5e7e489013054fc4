//! A minimal client of etcd's API and of `POST /v1/call`, with which the benchmark drives etcd and the gateway alike.

use crate::etcd_address::parse_endpoint;
use crate::import::root_cause;
use crate::proto::kv_client::KvClient;
use crate::proto::{PutRequest, RangeRequest};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use pbft_client::Answer;
use serde_json::{Value, json};
use std::future::poll_fn;
use std::time::Duration;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// The limit on a page of [`EtcdClient::range`].
const MAX_PAGE_BYTES: usize = 1 << 30;

/// One gRPC connection, without TLS. Clones share it. A failed call returns the name of its error.
#[derive(Clone)]
pub struct EtcdClient {
    kv: KvClient<Channel>,
    channel: Channel,
}

impl EtcdClient {
    /// Returns the address if [`connect`](Self::connect) accepts its form.
    pub fn check_address(address: &str) -> Result<String, &'static str> {
        plain_endpoint(address).map(|_| address.to_owned())
    }

    /// Connects to `host:port`, or to an `http://` or `unix://` URL. `timeout` applies to that, and to each call.
    pub async fn connect(address: &str, timeout: Duration) -> Result<Self, String> {
        let endpoint = plain_endpoint(address)?.connect_timeout(timeout).timeout(timeout);
        endpoint
            .connect()
            .await
            .map(|channel| Self { kv: KvClient::new(channel.clone()), channel })
            .map_err(|error| root_cause(&error))
    }

    /// Writes a key.
    pub async fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), &'static str> {
        let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        self.kv.clone().put(request).await.map(drop).map_err(name)
    }

    /// Sends a call with an idempotency key to a gateway.
    pub async fn call(&self, operation: &str, key: &str) -> Result<Answer, &'static str> {
        let body = Body::new(Full::<Bytes>::from(json!({ "operation": operation }).to_string()));
        let request = Request::post("/v1/call").header("idempotency-key", key).body(body).or(Err("InvalidArgument"))?;
        let mut channel = self.channel.clone();
        poll_fn(|context| channel.poll_ready(context)).await.or(Err("Unavailable"))?;
        let response = channel.call(request).await.or(Err("Unavailable"))?;
        let body = response.into_body().collect().await.map_err(name)?.to_bytes();
        let answer: Value = serde_json::from_slice(&body).or(Err("Unknown"))?;
        let text = |field: &str| answer.get(field).and_then(Value::as_str);
        match (text("result"), text("refused")) {
            (Some(result), _) => Ok(Answer::Done(result.as_bytes().into())),
            (_, Some(reason)) => Ok(Answer::Refused(reason.to_owned())),
            _ => Err(name(Status::new(Code::from_i32(answer.get("code").and_then(Value::as_i64).unwrap_or(2) as i32), ""))),
        }
    }

    /// Reads a key linearizably, and returns whether it exists.
    pub async fn get(&self, key: Vec<u8>) -> Result<bool, &'static str> {
        let request = RangeRequest { key: key.into(), ..RangeRequest::default() };
        self.kv.clone().range(request).await.map(|response| !response.get_ref().kvs.is_empty()).map_err(name)
    }

    /// Reads the first `limit` keys from `start` to before `end`, with their values.
    pub async fn range(&self, start: &[u8], end: &[u8], limit: u16) -> Result<Vec<(Vec<u8>, Vec<u8>)>, &'static str> {
        let (key, range_end) = (start.to_vec().into(), end.to_vec().into());
        let request = RangeRequest { key, range_end, limit: limit.into(), ..RangeRequest::default() };
        let response = self.kv.clone().max_decoding_message_size(MAX_PAGE_BYTES).range(request).await.map_err(name)?;
        Ok(response.get_ref().kvs.iter().map(|pair| (pair.key.to_vec(), pair.value.to_vec())).collect())
    }
}

fn plain_endpoint(address: &str) -> Result<Endpoint, &'static str> {
    if address.starts_with("unix://") {
        return Endpoint::from_shared(address.to_owned()).or(Err("write a URL such as unix:///run/etcd.sock"));
    }
    let endpoint = parse_endpoint(address, "http")?;
    (endpoint.uri().scheme_str() == Some("http")).then_some(endpoint).ok_or("only http:// and unix:// are supported, without TLS")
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
