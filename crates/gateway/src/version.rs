//! The etcd versions that the gateway reports.

/// The etcd version that the gateway reports. Clients enable features by it.
pub const ETCD_VERSION: &str = "3.6.6";

/// The cluster and storage version that belongs to it.
pub const ETCD_CLUSTER_VERSION: &str = "3.6.0";
