//! A command as it travels in a request: alone, or with the login of a gateway's user (R28).

use super::{Command, Login};
use pbft_message::codec;

/// The first bytes of a command with a login. No plain command or [`Operation`](crate::kv::Operation) starts with them.
const LOGIN_PREFIX: &[u8] = b"\xfd\xff\xff\xff";

/// A command, and the user for whom it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invocation {
    /// The user's login, which needs store version 3. Without one, the client acts for itself.
    pub login: Option<Login>,
    /// The command.
    pub command: Command,
}

impl Invocation {
    /// The canonical bytes. Without a login, they are those of [`Command::encode`].
    pub fn encode(&self) -> Vec<u8> {
        match &self.login {
            Some(login) => [LOGIN_PREFIX, &codec::encode(&(login, &self.command))].concat(),
            None => self.command.encode(),
        }
    }

    /// Decodes a command with or without a login, or returns `None` for any other bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let Some(rest) = bytes.strip_prefix(LOGIN_PREFIX) else {
            return Some(Self { login: None, command: Command::decode(bytes)? });
        };
        let (login, command) = codec::decode(rest).ok()?;
        Some(Self { login: Some(login), command })
    }
}
