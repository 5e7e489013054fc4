//! Checks that a client can use the key-value store.

use pbft_client::Client;
use pbft_message::Genesis;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::check_has_store;

/// Fails unless the cluster runs the key-value store, and the client is not an operator. A home may learn only from its first
/// request that it has become an operator's, so ask again after an error.
pub fn require_data_access(client: &Client) -> Result<(), Failure> {
    require_store(client.chain().head().genesis())?;
    require_no_operator(client)
}

/// Fails if the client is an operator, whose requests never reach the service.
pub fn require_no_operator(client: &Client) -> Result<(), Failure> {
    if client.chain().head().is_operator(client.id()) {
        let message = "this is an operator's home, and operators cannot read or write data: give a client's home with --home";
        return Err(Failure::new(ExitCode::Refused, "PermissionDenied", message));
    }
    Ok(())
}

/// Fails unless the cluster runs the key-value store, or a program whose state is in one.
pub fn require_store(genesis: &Genesis) -> Result<(), Failure> {
    check_has_store(genesis)
        .map_err(|error| Failure::new(ExitCode::Configuration, "WrongService", format!("{error}: use pbft call")))
}

/// Whether the store accepts commands, as far as the client knows. Version 1 accepts only operations.
pub fn has_commands(client: &Client) -> bool {
    client.chain().head().store_version() > 1
}
