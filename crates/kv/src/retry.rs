//! Repeats reads until the cluster answers.

use crate::store::RETRY_PAUSE;
use crate::{Error, Store};
use pbft_client::ClientError;
use pbft_message::RequestRefusal;
use pbft_services::kv::{ActionResult, Command, Response, ResponseBody, StoreError};
use tokio::time::sleep;

/// Runs an action or transaction that only reads, through outages too, and returns the store's revision and the results.
pub(crate) async fn read_until_answered(store: &Store, command: &Command) -> Result<(u64, Vec<ActionResult>), Error> {
    match execute_until_answered(store, command).await? {
        Response { revision, body: ResponseBody::Actions(results) } => Ok((revision, results)),
        _ => Err(Error::UnexpectedResult),
    }
}

/// Runs any command that only reads, through outages too.
pub(crate) async fn execute_until_answered(store: &Store, command: &Command) -> Result<Response, Error> {
    debug_assert!(command.is_read(), "each attempt is a new request, so a write could take effect twice");
    loop {
        match store.execute(command).await {
            Err(error) if is_transient(&error) => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
}

const fn is_transient(error: &Error) -> bool {
    matches!(
        error,
        Error::Store(StoreError::Busy)
            | Error::Client(
                ClientError::NotSent
                    | ClientError::OutcomeUnknown { .. }
                    | ClientError::NoQuorum { .. }
                    | ClientError::ResultGone(_)
                    // Processes that share a client key can cause these two.
                    | ClientError::Refused(RequestRefusal::TooOld | RequestRefusal::TimestampReused)
            )
    )
}
