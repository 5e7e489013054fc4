//! Reads the zones of the history (R35).

use crate::persistent::execute_until_answered;
use crate::{Error, Store};
use pbft_client::ClientError;
use pbft_message::RequestRefusal;
use pbft_services::kv::{Command, ResponseBody, Zones};

impl Store {
    /// The zones of the history, or `None` if the store cannot report any. It waits through outages.
    #[doc(hidden)]
    pub async fn zones(&self) -> Result<Option<Zones>, Error> {
        match execute_until_answered(self, &Command::Zones).await.map(|response| response.body) {
            Ok(ResponseBody::Zones(zones)) => Ok(Some(zones)),
            Ok(_) => Err(Error::UnexpectedResult),
            // An earlier version does not know that the command only reads, so it refuses a read-only client.
            Err(Error::Store(_) | Error::Client(ClientError::Refused(RequestRefusal::ReadOnly))) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
