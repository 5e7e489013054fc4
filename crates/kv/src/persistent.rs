//! Reads that wait through overload and outages.

use crate::{Error, Retries, Store};
use pbft_services::kv::{ActionResult, Command, Response, ResponseBody, Rights};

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
    let mut retries = Retries::until_answered();
    loop {
        match store.execute(command).await {
            Err(error) if retries.wait_after_error(&error, command).await => {}
            result => return result,
        }
    }
}

/// Reads the caller's rights, through outages too.
pub(crate) async fn current_rights(store: &Store) -> Result<Rights, Error> {
    let response = execute_until_answered(store, &Command::Rights).await?;
    if let ResponseBody::Rights(rights) = response.body { Ok(rights) } else { Err(Error::UnexpectedResult) }
}
