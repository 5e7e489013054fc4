use crate::failure::Failure;
use crate::testnet::Service;
use pbft_message::Genesis;
use pbft_node::ExitCode;
use std::num::NonZeroUsize;

/// More than an operation takes in a request beside its payload, and than the request takes itself, in bytes.
const OVERHEAD: usize = 128;

/// What the clients ask for.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// Operations that each client has in flight; at most so many where a rate is given.
    pub in_flight: usize,
    /// How they become requests.
    pub grouping: Grouping,
    /// The size of a value, or of an operation of the null service, in bytes.
    pub payload: usize,
    /// Over how many keys the values go.
    pub keys: u64,
    /// Operations a second that are due, whatever became of those before; `None`: the next one when one is answered.
    pub rate: Option<f64>,
}

/// How operations become requests, each with one signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// So many in each.
    Fixed(NonZeroUsize),
    /// Those that are submitted while a request is in flight go together.
    Auto,
}

impl Workload {
    /// Refuses a load of which the cluster would refuse every request.
    pub fn check(&self, genesis: &Genesis, service: Service) -> Result<(), Failure> {
        let refuse = |message: String| Err(Failure::new(ExitCode::Usage, "Usage", message));
        let (operations, limits) = (self.lanes().1, &genesis.parameters);
        if operations > limits.max_operations {
            return refuse(format!("--ops-per-request can be {} at most in this cluster", limits.max_operations));
        }
        let each = limits.max_request_bytes.saturating_sub(OVERHEAD).checked_div(operations).unwrap_or(0).saturating_sub(OVERHEAD);
        let most = if service == Service::Kv { each.min(genesis.service.max_value_bytes) } else { each };
        if self.payload > most {
            return refuse(format!("--payload can be {most} at most in this cluster, with this --ops-per-request"));
        }
        Ok(())
    }

    /// How many operations a client really has in flight: whole requests.
    pub fn operations_in_flight(&self) -> usize {
        let (lanes, operations) = self.lanes();
        lanes.saturating_mul(operations)
    }

    /// How many of a client's tasks ask and wait, and how many operations each of them asks for at a time.
    pub fn lanes(&self) -> (usize, usize) {
        match self.grouping {
            Grouping::Fixed(operations) => (self.in_flight.div_ceil(operations.get()), operations.get()),
            Grouping::Auto => (self.in_flight, 1),
        }
    }

    /// How many requests so many clients have in flight at most.
    pub fn requests_in_flight(&self, clients: usize) -> usize {
        let of_a_client = match self.grouping {
            Grouping::Fixed(_) => self.lanes().0,
            Grouping::Auto => 1,
        };
        of_a_client.saturating_mul(clients)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_flight_counts_operations() {
        let workload = |in_flight, grouping| Workload { in_flight, grouping, payload: 100, keys: 1, rate: None };
        let fixed = |operations| Grouping::Fixed(NonZeroUsize::new(operations).unwrap());
        assert_eq!(workload(256, fixed(1)).lanes(), (256, 1));
        assert_eq!(workload(256, fixed(100)).lanes(), (3, 100));
        assert_eq!(workload(256, fixed(100)).operations_in_flight(), 300);
        assert_eq!(workload(400, Grouping::Auto).lanes(), (400, 1));
        assert_eq!(workload(256, fixed(64)).requests_in_flight(4), 16);
        assert_eq!(workload(400, Grouping::Auto).requests_in_flight(16), 16);
    }
}
