//! Checks that a command runs with an operator's home.

use pbft_command::client_home::Cluster;
use pbft_command::failure::Failure;
use pbft_process::ExitCode;

/// Refuses a home that is not an operator's, whose operations would go to the service.
pub(super) async fn check_operator(cluster: &Cluster) -> Result<(), Failure> {
    let own = cluster.client.id();
    let is_founding_client = cluster.genesis.clients.iter().any(|entry| entry.signing_key == own);
    // The home may not know yet of the change that made it an operator.
    if cluster.client.chain().head().is_operator(own)
        || (!is_founding_client && cluster.current_chain().await?.head().is_operator(own))
    {
        return Ok(());
    }
    let message = "this home's signing key is not an operator's: pass an operator's home with --home";
    Err(Failure::new(ExitCode::Configuration, "NotAnOperator", message))
}
