//! The plain HTTP pages: version, health and metrics.

use super::call::Shared;
use crate::ETCD_VERSION;
use crate::api::{Api, signed};
use crate::transport::{Body, page_response};
use hyper::header::{ALLOW, HeaderValue};
use hyper::{Method, Response, StatusCode, Uri};
use prometheus_client::encoding::prometheus_text;
use serde_json::json;
use tonic::Status;

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
/// The cluster version that belongs to [`ETCD_VERSION`].
const ETCD_CLUSTER_VERSION: &str = "3.5.0";

pub async fn respond(method: &Method, uri: &Uri, shared: &Shared) -> Response<Body> {
    let has_parameter = |parameter| uri.query().unwrap_or_default().split('&').any(|given| given == parameter);
    match uri.path() {
        "/version" | "/health" | "/livez" | "/readyz" | "/metrics" if !matches!(*method, Method::GET | Method::HEAD) => {
            method_not_allowed("GET, HEAD")
        }
        "/version" => page_response(
            StatusCode::OK,
            JSON,
            json!({ "etcdserver": ETCD_VERSION, "etcdcluster": ETCD_CLUSTER_VERSION }).to_string(),
        ),
        "/health" => {
            let problem = match has_parameter("serializable=true") {
                true => None,
                false => match is_full(&shared.api).await {
                    Ok(is_full) => (is_full && !has_parameter("exclude=NOSPACE")).then(|| "ALARM NOSPACE".to_owned()),
                    Err(status) => Some(status.message().to_owned()),
                },
            };
            let status = if problem.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            let health = json!({ "health": problem.is_none().to_string(), "reason": problem.unwrap_or_default() });
            page_response(status, JSON, health.to_string())
        }
        "/livez" => page_response(StatusCode::OK, TEXT, "ok\n"),
        "/readyz" => match is_full(&shared.api).await {
            Ok(_) => page_response(StatusCode::OK, TEXT, "ok\n"),
            Err(status) => page_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("not ready: {}\n", status.message())),
        },
        "/metrics" => {
            shared.metrics.replicas_connected.set(signed(shared.api.store().client().connected().len() as u64));
            shared.metrics.revision.set(signed(shared.api.latest_revision()));
            page_response(StatusCode::OK, prometheus_text::CONTENT_TYPE, shared.metrics.page())
        }
        _ => page_response(StatusCode::NOT_FOUND, TEXT, "not found: try /version, /health, /metrics or POST /v3/kv/range\n"),
    }
}

pub fn method_not_allowed(allowed: &'static str) -> Response<Body> {
    let mut response = page_response(StatusCode::METHOD_NOT_ALLOWED, TEXT, format!("allowed methods: {allowed}\n"));
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

/// Whether the NOSPACE alarm is active. Fails unless the cluster orders a read.
async fn is_full(api: &Api) -> Result<bool, Status> {
    let _permit = api.admit()?;
    Ok(api.is_full(&api.store_status().await?))
}
