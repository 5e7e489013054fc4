//! The parameters of the benchmark's load, and their validation against the cluster's limits.

use crate::bench::calls::Calls;
use crate::bench::service::Service;
use pbft_message::Genesis;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::num::NonZeroUsize;
use std::sync::Arc;

/// An upper bound on the encoding overhead of one operation, and on that of one request, in bytes.
const OVERHEAD: usize = 128;

/// The load that each client generates.
#[derive(Clone, Debug)]
pub struct Workload {
    /// Operations in flight per client. With a rate, this is an upper limit.
    pub in_flight: usize,
    pub grouping: Grouping,
    /// The size of a value, or of an operation of the null service, in bytes.
    pub payload: usize,
    /// The number of distinct keys.
    pub keys: u64,
    /// Operations per second over all clients (open loop). `None` submits the next operation when one is answered (closed loop).
    pub rate: Option<f64>,
    /// The percentage of the operations that are gets.
    pub reads_percent: u8,
    /// Whether every key is written once first.
    pub fills: bool,
    /// Whether keys may be written that hold other data than a benchmark's.
    pub overwrites: bool,
    /// The operation that the user gave, if any.
    pub calls: Option<Arc<Calls>>,
}

/// The grouping of operations into signed requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// A fixed number of operations per request.
    Fixed(NonZeroUsize),
    /// The client library groups the operations that are submitted while a request is in flight.
    Auto,
}

impl Workload {
    /// Fails unless the user gave an operation for exactly the services that need one.
    pub fn check_service(&self, service: Service) -> Result<(), Failure> {
        let message = match (service, &self.calls) {
            (Service::Kv, Some(_)) => "the service kv takes no --operation: give your own service with --service or --home",
            (Service::Other, None) => "a service other than kv and null needs --operation, such as --operation \"pay user{key} 0\"",
            _ => return Ok(()),
        };
        Err(Failure::new(ExitCode::Usage, "Usage", message))
    }

    /// Fails if the requests would exceed the cluster's limits.
    pub fn check(&self, genesis: &Genesis, service: Service) -> Result<(), Failure> {
        let reject = |message: String| Err(Failure::new(ExitCode::Usage, "Usage", message));
        let (operations, limits) = (self.workers().1, &genesis.parameters);
        if self.reads_percent > 0 && (service != Service::Kv || operations > 1) {
            return reject("--reads needs the service kv, and --ops-per-request 1 or auto".to_owned());
        }
        if self.fills && service != Service::Kv && self.calls.is_none() {
            return reject("--fill needs the service kv, or --operation".to_owned());
        }
        if operations > limits.max_operations {
            return reject(format!("--ops-per-request can be {} at most in this cluster", limits.max_operations));
        }
        let each = limits.max_request_bytes.saturating_sub(OVERHEAD).checked_div(operations).unwrap_or(0).saturating_sub(OVERHEAD);
        let max_payload = if service == Service::Kv { each.min(genesis.service.max_value_bytes) } else { each };
        if self.payload > max_payload {
            return reject(format!("--payload can be {max_payload} at most in this cluster, with this --ops-per-request"));
        }
        Ok(())
    }

    /// The operations in flight per client, rounded up to whole requests.
    pub fn operations_in_flight(&self) -> usize {
        let (workers, operations) = self.workers();
        workers.saturating_mul(operations)
    }

    /// The number of workers per client, and the number of operations that each submits at a time.
    pub fn workers(&self) -> (usize, usize) {
        match self.grouping {
            Grouping::Fixed(operations) => (self.in_flight.div_ceil(operations.get()), operations.get()),
            Grouping::Auto => (self.in_flight, 1),
        }
    }

    /// The maximum number of requests in flight over all clients.
    pub fn requests_in_flight(&self, clients: usize) -> usize {
        let per_client = match self.grouping {
            Grouping::Fixed(_) => self.workers().0,
            Grouping::Auto => 1,
        };
        per_client.saturating_mul(clients)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_flight_counts_operations() {
        let workload = |in_flight, grouping| Workload {
            in_flight,
            grouping,
            payload: 100,
            keys: 1,
            rate: None,
            reads_percent: 0,
            fills: false,
            overwrites: false,
            calls: None,
        };
        let fixed = |operations| Grouping::Fixed(NonZeroUsize::new(operations).unwrap());
        assert_eq!(workload(256, fixed(1)).workers(), (256, 1));
        assert_eq!(workload(256, fixed(100)).workers(), (3, 100));
        assert_eq!(workload(256, fixed(100)).operations_in_flight(), 300);
        assert_eq!(workload(400, Grouping::Auto).workers(), (400, 1));
        assert_eq!(workload(256, fixed(64)).requests_in_flight(4), 16);
        assert_eq!(workload(400, Grouping::Auto).requests_in_flight(16), 16);
    }
}
