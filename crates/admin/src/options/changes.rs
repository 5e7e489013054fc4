//! Submits a change for a command, and converts its errors.

use crate::changes::{ClusterError, MadeBy};
use pbft_client::Client;
use pbft_client::command::client_home::client_failure;
use pbft_message::SignedChange;
use pbft_os::command::failure::Failure;
use std::time::Duration;

/// Runs [`crate::changes::submit_change`], and fails with the same codes and advice as `pbft` does.
pub async fn submit_change(
    client: &Client,
    signed: SignedChange,
    force: bool,
    time: Duration,
    progress: impl Fn(&str),
) -> Result<MadeBy, Failure> {
    let submitted = crate::changes::submit_change(client, signed, force, time, progress).await;
    submitted.map_err(|error| submit_failure(client, error))
}

/// Converts an error of [`crate::changes::submit_change`] to a failure. That of `client` gets its cause, and advice on what to do next.
pub fn submit_failure(client: &Client, error: ClusterError) -> Failure {
    match error {
        ClusterError::Change(error) => error.into(),
        ClusterError::Client(error) => client_failure(client, &error),
        ClusterError::Unconfirmed(error) => {
            let failure = client_failure(client, &error);
            Failure { message: format!("{failure}; it is safe to repeat this command"), ..failure }
        }
        // Only the other steps of a session have these.
        ClusterError::Store(_) | ClusterError::Signing(_) | ClusterError::NotNamed(..) => Failure::io(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::healthy;
    use pbft_client::{ClientConfig, ClientError};
    use pbft_crypto::SecretKey;
    use pbft_message::{Amendment, ChangeError, Timestamp};
    use pbft_os::ExitCode;
    use std::net::UdpSocket;

    /// A client of replicas that never answer. Their sockets must stay open while it runs.
    fn unanswered_client() -> (Client, [UdpSocket; 4]) {
        let silent_replicas = [(); 4].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let addresses = silent_replicas.iter().map(|socket| socket.local_addr().unwrap());
        let [signing, transport] = [20, 21].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let client = Client::connect(ClientConfig::new(healthy().genesis, signing, transport, addresses)).unwrap();
        (client, silent_replicas)
    }

    #[tokio::test]
    async fn r22_a_submitted_change_fails_with_the_codes_of_its_refusal() {
        let (client, _replicas) = unanswered_client();
        let change = client.chain().head().propose(Amendment::Quota { bytes: 1 << 30 });
        let unsigned = SignedChange { change, approvals: Vec::new() };
        let refusal = client.chain().head().check_approvals(&unsigned.change.digest(), &[]).unwrap_err();
        let failure = submit_change(&client, unsigned, false, Duration::ZERO, |_| {}).await.unwrap_err();
        assert_eq!(failure, Failure::new(ExitCode::Refused, refusal.name(), format!("{refusal}. Nothing was changed")));
    }

    #[tokio::test]
    async fn r22_a_failed_change_keeps_its_codes_and_its_advice() {
        let (client, _replicas) = unanswered_client();
        let unanswered = || ClientError::OutcomeUnknown { timestamp: Timestamp(7) };
        let check = format!("check with `pbft request status {} 7`", client.id());
        let advice = format!("{}: {check}; run `pbft doctor` for a diagnosis", unanswered());
        let failure = submit_failure(&client, ClusterError::Client(unanswered()));
        assert_eq!(failure, Failure::new(ExitCode::Unknown, "OutcomeUnknown", &advice));

        let repeatable = format!("{advice}; it is safe to repeat this command");
        let failure = submit_failure(&client, ClusterError::Unconfirmed(unanswered()));
        assert_eq!(failure, Failure::new(ExitCode::Unknown, "OutcomeUnknown", repeatable));

        let refusal = format!("{}. Nothing was changed", ChangeError::Pending);
        let failure = submit_failure(&client, ChangeError::Pending.into());
        assert_eq!(failure, Failure::new(ExitCode::Refused, ChangeError::Pending.name(), refusal));
    }
}
