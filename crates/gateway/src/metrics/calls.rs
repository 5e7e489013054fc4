//! The counts and durations of calls.

use super::register::add;
use crate::methods::{Kind, Method};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::time::Duration;
use tonic::Code;

type Labels<const COUNT: usize> = [(&'static str, &'static str); COUNT];
type Durations<const COUNT: usize> = Family<Labels<COUNT>, Histogram, fn() -> Histogram>;

pub struct CallMetrics {
    requests: Family<Labels<2>, Counter>,
    durations: Durations<1>,
    grpc_started: Family<Labels<3>, Counter>,
    grpc_handled: Family<Labels<4>, Counter>,
    grpc_durations: Durations<3>,
    pending_writes: Gauge,
    failed_writes: Counter,
}

impl CallMetrics {
    pub fn new(registry: &mut Registry) -> Self {
        Self {
            requests: add(registry, &["pbft_gateway_requests"], "Finished calls and streams"),
            durations: add_durations(registry, "pbft_gateway_request_duration_seconds"),
            grpc_started: add(registry, &["grpc_server_started"], "Started calls and streams"),
            grpc_handled: add(registry, &["grpc_server_handled"], "Finished calls and streams"),
            grpc_durations: add_durations(registry, "grpc_server_handling_seconds"),
            pending_writes: add(registry, &["etcd_server_proposals_pending"], "Writes in progress"),
            failed_writes: add(registry, &["etcd_server_proposals_failed"], "Writes that the cluster did not answer"),
        }
    }

    pub fn start(&self, method: &Method) {
        self.grpc_started.get_or_create(&grpc_labels(method)).inc();
        self.pending_writes.inc_by((method.kind == Kind::Write).into());
    }

    pub fn finish(&self, method: &Method, code: Code, duration: Duration) {
        let (labels @ [name, service, kind], (code_name, go_name)) = (grpc_labels(method), code_names(code));
        self.requests.get_or_create(&[("method", method.name), ("code", code_name)]).inc();
        self.grpc_handled.get_or_create(&[("grpc_code", go_name), name, service, kind]).inc();
        if matches!(method.kind, Kind::Read | Kind::Write) {
            self.durations.get_or_create(&[("method", method.name)]).observe(duration.as_secs_f64());
            self.grpc_durations.get_or_create(&labels).observe(duration.as_secs_f64());
        }
        if method.kind == Kind::Write {
            self.pending_writes.dec();
            self.failed_writes.inc_by((code == Code::Unavailable).into());
        }
    }
}

fn add_durations<const COUNT: usize>(registry: &mut Registry, name: &str) -> Durations<COUNT> {
    let durations = Durations::<COUNT>::new_with_constructor(|| Histogram::new(exponential_buckets(0.0005, 2.0, 16)));
    registry.register(name, "Duration of unary calls, apart from those that wait for a lock", durations.clone());
    durations
}

const fn grpc_labels(method: &Method) -> Labels<3> {
    let kind = match method.kind {
        Kind::Read | Kind::Write | Kind::Waiting => "unary",
        Kind::ServerStream => "server_stream",
        Kind::BidirectionalStream => "bidi_stream",
    };
    [("grpc_method", method.name), ("grpc_service", method.service), ("grpc_type", kind)]
}

/// A code's name in our metrics, and in etcd's.
const fn code_names(code: Code) -> (&'static str, &'static str) {
    let name = match code {
        Code::Ok => return ("Ok", "OK"),
        Code::Cancelled => return ("Cancelled", "Canceled"),
        Code::Unknown => "Unknown",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
    };
    (name, name)
}
