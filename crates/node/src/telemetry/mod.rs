//! Monitoring: metrics, the HTTP endpoints, readiness and logging.

pub mod accept;
mod condition;
pub mod cpu;
pub mod disk_monitor;
pub mod disk_space;
pub mod healthcheck;
pub mod http;
pub mod inspector;
pub mod local_report;
pub mod log;
pub mod metered_service;
mod metrics;
pub mod poll_page;
pub mod queue_gauge;
mod readiness;
mod slow_signer;
pub mod status_page;
