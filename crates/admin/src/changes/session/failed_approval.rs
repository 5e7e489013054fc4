//! Decides whether a failed approval of a policy's change is an error, or came after the change took effect (R28).

use super::outcome::Outcome;
use crate::changes::error::ClusterError;
use pbft_client::ClientErrorKind;
use pbft_os::{CodedError, ExitCode};

/// The error of an approval. It is private, so that no caller can report it without [`Self::unless_registered`].
#[derive(Debug)]
pub struct FailedApproval(ClusterError);

impl From<ClusterError> for FailedApproval {
    fn from(error: ClusterError) -> Self {
        Self(error)
    }
}

impl FailedApproval {
    /// The approval's result. The replicas also refuse a change that has just taken effect, so the register decides after a refusal.
    pub async fn unless_registered(
        self,
        is_locked_out: bool,
        registered: impl Future<Output = Result<Option<Outcome>, ClusterError>>,
    ) -> Result<Outcome, ClusterError> {
        let Self(error) = self;
        let is_refusal = match &error {
            ClusterError::Change(error) => error.codes().0 == ExitCode::Refused,
            ClusterError::Client(error) => {
                matches!(error.kind(is_locked_out), ClientErrorKind::Refused | ClientErrorKind::LockedOut)
            }
            ClusterError::Store(_) => true,
            _ => false,
        };
        if !is_refusal {
            return Err(error);
        }
        match registered.await {
            Ok(outcome) => outcome.ok_or(error),
            // The search has failed for the same reason as the approval, and repeating either would not help.
            Err(_) if is_locked_out => Err(error),
            Err(failed_search) => Err(failed_search),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::explain::describe::Description;
    use crate::changes::session::outcome::{State, Version};
    use pbft_client::ClientError;
    use pbft_message::Timestamp;
    use std::future::ready;

    fn no_quorum(timestamp: Option<Timestamp>) -> ClientError {
        ClientError::NoQuorum { timestamp, connected: 0, quorum: 3, refused: 4 }
    }

    fn failed(error: ClientError) -> FailedApproval {
        FailedApproval(error.into())
    }

    fn done() -> Outcome {
        let description = Description { effects: Vec::new(), warnings: Vec::new() };
        Outcome { state: State::AlreadyDone, version: Version::Revision(2), signatures_required: 1, description, made: None }
    }

    #[tokio::test]
    async fn r28_the_register_decides_after_a_refused_approval() {
        let refusals =
            [(ClientError::AlreadyInFlight(Timestamp(7)), false), (ClientError::NoTimestampLeft, false), (no_quorum(None), true)];
        for (error, is_locked_out) in refusals {
            let outcome = failed(error).unless_registered(is_locked_out, ready(Ok(Some(done())))).await;
            assert_eq!(outcome.unwrap(), done());
        }
        let unregistered = failed(ClientError::NoTimestampLeft).unless_registered(false, ready(Ok(None))).await;
        assert!(matches!(unregistered, Err(ClusterError::Client(ClientError::NoTimestampLeft))));
    }

    #[tokio::test]
    async fn r28_a_failed_search_is_reported_unless_the_client_is_locked_out() {
        let search = || ready(Err(ClusterError::Client(ClientError::NoAgreement)));
        let unknown = failed(ClientError::NoTimestampLeft).unless_registered(false, search()).await;
        assert!(matches!(unknown, Err(ClusterError::Client(ClientError::NoAgreement))));
        let locked_out = failed(no_quorum(None)).unless_registered(true, search()).await;
        assert!(matches!(locked_out, Err(ClusterError::Client(ClientError::NoQuorum { refused: 4, .. }))));
    }

    #[tokio::test]
    async fn r28_the_register_is_not_asked_when_answers_are_missing() {
        let failures = [(no_quorum(None), false), (no_quorum(Some(Timestamp(7))), true), (ClientError::NoAgreement, false)];
        for (error, is_locked_out) in failures {
            let message = error.to_string();
            let outcome = failed(error).unless_registered(is_locked_out, ready(Ok(Some(done())))).await;
            assert_eq!(outcome.unwrap_err().to_string(), message);
        }
    }
}
