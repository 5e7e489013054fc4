//! The plain HTTP pages: version, health and metrics.

use super::call::Shared;
use super::health::{checks_at, health_page, run_checks};
use crate::transport::{Body, page_response};
use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use hyper::header::{ALLOW, HeaderValue};
use hyper::{Method, Response, StatusCode, Uri};
use prometheus_client::encoding::prometheus_text;
use serde_json::json;

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

pub async fn respond(method: &Method, uri: &Uri, shared: &Shared) -> Response<Body> {
    let parameters: Vec<&str> = uri.query().unwrap_or_default().split('&').collect();
    match (uri.path(), checks_at(uri.path())) {
        ("/version" | "/health" | "/metrics", _) | (_, Some(_)) if !matches!(*method, Method::GET | Method::HEAD) => {
            method_not_allowed("GET, HEAD")
        }
        ("/version", _) => {
            let version =
                json!({ "etcdserver": ETCD_VERSION, "etcdcluster": ETCD_CLUSTER_VERSION, "storage": ETCD_CLUSTER_VERSION });
            page_response(StatusCode::OK, JSON, version.to_string())
        }
        ("/health", _) => {
            let (status, document) = health_page(&shared.api, &parameters).await;
            page_response(status, JSON, document)
        }
        ("/metrics", _) => {
            shared.metrics.cluster.refresh(&shared.api).await;
            page_response(StatusCode::OK, prometheus_text::CONTENT_TYPE, shared.metrics.page())
        }
        (_, Some(checks)) => {
            let (status, text) = run_checks(&shared.api, checks, &parameters).await;
            page_response(status, TEXT, text)
        }
        // Clients compare etcd's text.
        (path, _) if path.starts_with("/v3") => page_response(StatusCode::NOT_FOUND, TEXT, "Not Found\n"),
        _ if !shared.api.is_store() => {
            page_response(StatusCode::NOT_FOUND, TEXT, "not found: try /health, /metrics, /v1/calls, /v1/state or POST /v1/call\n")
        }
        _ => page_response(StatusCode::NOT_FOUND, TEXT, "not found: try /version, /health, /metrics or POST /v3/kv/range\n"),
    }
}

pub fn method_not_allowed(allowed: &'static str) -> Response<Body> {
    let mut response = page_response(StatusCode::METHOD_NOT_ALLOWED, TEXT, format!("allowed methods: {allowed}\n"));
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}
