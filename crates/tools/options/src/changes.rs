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
