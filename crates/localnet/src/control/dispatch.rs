//! Passes actions on. Requests run concurrently, and the testbed performs the other actions one at a time.

use super::action::{Action, ClusterAction, Outcome};
use super::requests::Requests;
use crate::live_view::server::{ControlError, Controls};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// Maximum number of actions that wait for the testbed.
pub const QUEUE_CAPACITY: usize = 16;

pub type Job = (ClusterAction, oneshot::Sender<Result<String, ControlError>>);

/// Returns the server's hook.
pub fn controls(requests: Arc<Requests>, jobs: mpsc::Sender<Job>) -> Controls {
    Box::new(move |body| {
        let requests = requests.clone();
        let jobs = jobs.clone();
        Box::pin(async move { perform(&body, &requests, &jobs).await.map(|outcome| json!(outcome)) })
    })
}

async fn perform(body: &[u8], requests: &Requests, jobs: &mpsc::Sender<Job>) -> Result<Outcome, ControlError> {
    let action = serde_json::from_slice(body).map_err(|problem| ControlError::Invalid(format!("not a control: {problem}")))?;
    match action {
        Action::Request(action) => requests.perform(action).await,
        Action::Cluster(action) => submit(action, jobs).await.map(Outcome::text),
    }
}

/// Queues an action for the testbed, and waits for its result.
pub async fn submit(action: ClusterAction, jobs: &mpsc::Sender<Job>) -> Result<String, ControlError> {
    let (done, result) = oneshot::channel();
    let busy = || ControlError::Failed("too many controls are waiting: try again when they have finished".to_owned());
    jobs.try_send((action, done)).map_err(|_| busy())?;
    result.await.map_err(|_| ControlError::Failed("the devnet is stopping".to_owned()))?
}
