//! The conversion of the errors of a submitted change.

use pbft_changes::ClusterError;
use pbft_client::Client;
use pbft_command::client_home::client_failure;
use pbft_command::failure::Failure;

/// Converts an error of [`pbft_changes::submit_change`] to a failure. That of `client` gets its cause, and advice on what to do next.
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
    use pbft_client::{ClientConfig, ClientError};
    use pbft_crypto::SecretKey;
    use pbft_diagnosis::doctor::fixture::healthy;
    use pbft_message::{ChangeError, Timestamp};
    use pbft_process::ExitCode;
    use std::net::UdpSocket;

    #[tokio::test]
    async fn r22_a_failed_change_keeps_its_codes_and_its_advice() {
        let silent_replicas = [(); 4].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
        let addresses = silent_replicas.iter().map(|socket| socket.local_addr().unwrap());
        let [signing, transport] = [20, 21].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let client = Client::connect(ClientConfig::new(healthy().genesis, signing, transport, addresses)).unwrap();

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
