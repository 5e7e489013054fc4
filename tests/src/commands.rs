//! Encodes the simple commands that tests send.

use pbft_client::Client;
use pbft_services::kv::{Command, KeyRange, Put, Range};

/// The encoded command that writes a key.
pub fn put_command(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Vec<u8> {
    Command::from(Put::new(key, value)).encode()
}

/// The encoded command that reads a key.
pub fn get_command(key: impl AsRef<[u8]>) -> Vec<u8> {
    Command::from(Range::new(KeyRange::key(key))).encode()
}

/// Whether the store accepts commands, as far as the client knows. Version 1 accepts only operations.
pub(crate) fn accepts_commands(client: &Client) -> bool {
    client.chain().head().service_version() > 1
}
