//! The controls of a devnet's live view: requests, faults and changes of membership.

mod action;
mod faults;
mod logs;
mod members;
mod requests;
mod testbed;

pub(crate) use action::ControlError;
pub use testbed::{MAX_REPLICAS, Spare, Testbed};

use action::{Action, ClusterAction, Outcome};
use requests::Requests;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Maximum number of actions that wait for the testbed.
const QUEUE_CAPACITY: usize = 16;

type Job = (ClusterAction, oneshot::Sender<Result<String, ControlError>>);

/// The server's handle to the controls. Requests run concurrently, and the testbed performs the other actions one at a time.
pub struct Controls {
    requests: Arc<Requests>,
    jobs: mpsc::Sender<Job>,
}

impl Controls {
    pub(crate) async fn perform(&self, action: Action) -> Result<Outcome, ControlError> {
        let action = match action {
            Action::Request(action) => return self.requests.perform(action).await,
            Action::Cluster(action) => action,
        };
        let (done, result) = oneshot::channel();
        let busy = || ControlError::Failed("too many controls are waiting: try again when they have finished".to_owned());
        self.jobs.try_send((action, done)).map_err(|_| busy())?;
        result.await.map_err(|_| ControlError::Failed("the devnet is stopping".to_owned()))?.map(Outcome::text)
    }
}
