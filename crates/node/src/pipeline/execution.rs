//! The types in which the executor thread holds the service. The service is boxed, so the daemon is compiled only once.

use crate::telemetry::metered_service::Metered;
use pbft_protocol::service::Service;
use pbft_replica::ExecutionStage;
use pbft_storage::FileDisk;

pub type MeteredService = Metered<Box<dyn Service>>;
pub type Execution = ExecutionStage<MeteredService, FileDisk>;
