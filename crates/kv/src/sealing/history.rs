//! Reads from the register (R37) which ranges have ever been sealed. The operators can remove a seal, but not its entry.

use crate::Error;
use pbft_client::{Client, ClientError};
use pbft_services::kv::{
    ApprovedAction, Command, PolicyEdit, RegisterQuery, RegisterScope, Response, ResponseBody, SEALING_STORE_VERSION, SealedRange,
};

/// Every seal that the operators have approved, oldest first. The read is ordered, so it is only for rare cases.
pub(super) async fn earlier_seals(client: &Client) -> Result<Vec<SealedRange>, Error> {
    let mut seals = Vec::new();
    let mut next = (client.chain().head().store_version() >= SEALING_STORE_VERSION).then(Default::default);
    while let Some(from) = next {
        let query = RegisterQuery { from, ..RegisterQuery::new(RegisterScope::Cluster) };
        let accepted = client.request(vec![Command::Register(query).encode()]).await.map_err(without_timestamp)?;
        let result = accepted.results.into_iter().next().unwrap_or_default();
        let ResponseBody::Register(page) = Response::decode(&result)?.body else { return Err(Error::UnexpectedResult) };
        for entry in page.entries {
            let ApprovedAction::Policy(change) = entry.action else { continue };
            seals.extend(
                change.edits.into_iter().filter_map(|edit| if let PolicyEdit::Seal(range) = edit { Some(range) } else { None }),
            );
        }
        next = page.next;
    }
    Ok(seals)
}

/// The caller would take the question's timestamp for that of its own write, which has not been sent.
pub(super) fn without_timestamp(error: ClientError) -> ClientError {
    match error {
        ClientError::NoQuorum { connected, quorum, refused, .. } => {
            ClientError::NoQuorum { timestamp: None, connected, quorum, refused }
        }
        ClientError::OutcomeUnknown { .. } | ClientError::ResultGone(_) => ClientError::NoAgreement,
        error => error,
    }
}
