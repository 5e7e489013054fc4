//! Carries a write through an outage by sending the same request again, so that it takes effect at most once (R8).

use super::Store;
use crate::{Error, Retries};
use pbft_client::ClientError;
use pbft_message::{RequestRefusal, Timestamp};
use pbft_services::kv::{Command, Denial, Response, Setback, StoreError};

impl Store {
    /// Runs a write at most once, through outages too. Returns `None` if the replicas no longer know its result: it may have
    /// taken effect, but cannot do so any more.
    pub(crate) async fn write_until_answered(&self, command: &Command) -> Result<Option<Response>, Error> {
        // All attempts must have the same bytes, but each sealing differs, and the encoding depends on the store's version.
        let mut operation = self.encode(&*self.seal_until_answered(command).await?);
        let mut is_first_sealing = true;
        // The timestamp of the request whose outcome is unknown.
        let mut pending = None;
        let mut retries = Retries::until_answered();
        loop {
            let result = match pending {
                Some(timestamp) => self.resend(operation.clone(), timestamp).await,
                None => self.send(operation.clone(), true).await,
            };
            pending = match result {
                Ok(mut response) => return self.open_response(command, &mut response).await.map(|()| Some(response)),
                // The range was sealed, or got another secret, after this client last asked.
                Err(Error::Store(StoreError::Denied(Denial::Sealed))) if is_first_sealing => {
                    is_first_sealing = false;
                    self.forget_sealed_ranges();
                    operation = self.encode(&*self.seal_until_answered(command).await?);
                    None
                }
                Err(error) if retries.wait_after_error(&error, command).await => {
                    pending = None;
                    continue;
                }
                Err(Error::Client(error)) => match error {
                    ClientError::OutcomeUnknown { timestamp } => Some(timestamp),
                    ClientError::NoQuorum { timestamp, .. } => pending.or(timestamp),
                    ClientError::NotSent => pending,
                    // Another request has executed under the timestamp, so this one never will.
                    ClientError::Refused(RequestRefusal::TimestampReused) => None,
                    ClientError::Refused(RequestRefusal::TooOld) | ClientError::ResultGone(_) => return Ok(None),
                    error => return Err(error.into()),
                },
                Err(error) => return Err(error),
            };
            retries.wait_after(Setback::Outage).await;
        }
    }

    async fn resend(&self, operation: Vec<u8>, timestamp: Timestamp) -> Result<Response, Error> {
        let results = match &self.receipts {
            Some(keep) => {
                let receipt = self.client.retry_with_receipt(timestamp, vec![operation]).await?;
                let results = receipt.results.parts();
                keep(receipt);
                results
            }
            None => self.client.retry(timestamp, vec![operation]).await?.results,
        };
        Ok(Response::decode(&results.into_iter().next().unwrap_or_default())?)
    }
}
