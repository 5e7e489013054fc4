//! The health checks: gRPC's service, and the pages `/health`, `/livez` and `/readyz`.

use crate::api::Api;
use crate::proto::health_check_response::ServingStatus;
use crate::proto::{HealthCheckRequest, HealthCheckResponse};
use crate::transport::{Inbound, Outbound};
use hyper::StatusCode;
use serde_json::json;
use std::future::pending;
use tonic::Status;

/// The one check that asks the cluster. The others pass while the process answers: a gateway has no data to read or to lose.
const CLUSTER_CHECK: &str = "linearizable_read";
const LIVENESS_CHECKS: &[&str] = &["serializable_read"];
const READINESS_CHECKS: &[&str] = &["data_corruption", "serializable_read", CLUSTER_CHECK, "non_learner"];

/// As in etcd, only the server as a whole has a status, and that does not depend on the quorum.
pub async fn check(request: HealthCheckRequest) -> Result<HealthCheckResponse, Status> {
    let serving = HealthCheckResponse { status: ServingStatus::Serving.into() };
    if request.service.is_empty() { Ok(serving) } else { Err(Status::not_found("unknown service")) }
}

pub async fn watch(mut inbound: Inbound, outbound: Outbound) -> Result<(), Status> {
    let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown.into() };
    outbound.send(&check(inbound.only_small().await?).await.unwrap_or(unknown)).await?;
    inbound.discard_during(pending()).await
}

/// The status and document of `/health`.
pub async fn health_page(api: &Api, parameters: &[&str]) -> (StatusCode, String) {
    let problem = match parameters.contains(&"serializable=true") {
        true => None,
        false => match is_full(api).await {
            Ok(is_full) => (is_full && !parameters.contains(&"exclude=NOSPACE")).then(|| "ALARM NOSPACE".to_owned()),
            Err(status) => Some(status.message().to_owned()),
        },
    };
    let status = if problem.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, json!({ "health": problem.is_none().to_string(), "reason": problem.unwrap_or_default() }).to_string())
}

/// The checks that a path asks for, if it is `/livez`, `/readyz` or one of their checks.
pub fn checks_at(path: &str) -> Option<&'static [&'static str]> {
    let (checks, rest) = match path.strip_prefix("/livez") {
        Some(rest) => (LIVENESS_CHECKS, rest),
        None => (READINESS_CHECKS, path.strip_prefix("/readyz")?),
    };
    if rest.is_empty() { Some(checks) } else { checks.chunks(1).find(|check| check.first().copied() == rest.strip_prefix('/')) }
}

/// Runs the checks that no parameter excludes. The text lists them if one fails, or with the parameter `verbose`.
pub async fn run_checks(api: &Api, checks: &[&str], parameters: &[&str]) -> (StatusCode, String) {
    let (mut status, mut lines) = (StatusCode::OK, String::new());
    let is_excluded = |check: &str| parameters.iter().any(|parameter| parameter.strip_prefix("exclude=") == Some(check));
    for check in checks.iter().filter(|check| !is_excluded(check)) {
        let failure = if *check == CLUSTER_CHECK { is_full(api).await.err() } else { None };
        if let Some(failure) = failure {
            status = StatusCode::SERVICE_UNAVAILABLE;
            lines.push_str(&format!("[-]{check} failed: {}\n", failure.message()));
        } else {
            lines.push_str(&format!("[+]{check} ok\n"));
        }
    }
    let is_verbose = parameters.iter().any(|parameter| parameter.split('=').next() == Some("verbose"));
    match status {
        StatusCode::OK if is_verbose => (status, format!("{lines}ok\n")),
        StatusCode::OK => (status, "ok\n".to_owned()),
        _ => (status, lines),
    }
}

/// Whether the NOSPACE alarm is active. Fails unless the cluster orders a read.
async fn is_full(api: &Api) -> Result<bool, Status> {
    let _permit = api.admit()?;
    Ok(api.is_full(&api.ordered_status().await.map_err(|status| api.explain(status))?))
}
