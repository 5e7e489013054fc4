//! A member's public keys, in the forms that `pbft keygen` and `pbft key` print and that other commands read.

use crate::json::parse_json;
use pbft_crypto::PublicKey;
use pbft_files::{Limit, ReadError, decode_text, parse_toml};
use pbft_toolkit::failure::Failure;
use pbft_toolkit::files::{input_name, read_input};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::path::Path;

/// Precedes the present signing key in the output of `pbft key rotate`.
pub const PREDECESSOR_COMMENT: &str = "# replaces signing key ";

/// The public keys of a replica, client or operator. Displays as TOML.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicKeys {
    pub signing_key: PublicKey,
    pub transport_key: PublicKey,
}

/// The keys in a command's JSON output, which has other fields too.
#[derive(Deserialize)]
struct JsonOutput {
    signing_key: PublicKey,
    transport_key: PublicKey,
}

impl PublicKeys {
    /// Reads TOML or JSON from a file, or from standard input if `path` is `-`.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        Self::read_with_predecessor(path).map(|(keys, _)| keys)
    }

    /// Also returns the signing key that these keys replace, if the file is the text output of `pbft key rotate`.
    pub fn read_with_predecessor(path: &Path) -> Result<(Self, Option<PublicKey>), Failure> {
        let keys = read_input(path, Limit::KEY).and_then(|bytes| {
            let text = decode_text(&bytes)?;
            let predecessor = text.lines().find_map(|line| line.strip_prefix(PREDECESSOR_COMMENT)?.trim().parse().ok());
            Ok((Self::parse(&text)?, predecessor))
        });
        keys.map_err(|error| {
            Failure::configuration(format!("{}: {error}; expected the output of pbft keygen or pbft key show", input_name(path)))
        })
    }

    fn parse(text: &str) -> Result<Self, ReadError> {
        let invalid = |cause: &str| Err(ReadError::Invalid(cause.to_owned()));
        // Check before parsing, because a parser's message may quote the text.
        if text.contains("ed25519-secret:") || text.contains("PRIVATE KEY-----") {
            return invalid("it holds a secret key, which must stay on its owner's machine");
        }
        if text.starts_with("-----BEGIN ") || text.starts_with("ssh-") {
            return invalid("it holds a single key in PEM or OpenSSH format, but a member has a signing key and a transport key");
        }
        if !text.trim_start().starts_with('{') {
            return parse_toml(text);
        }
        if parse_json::<Value>(text)?.get("ok") == Some(&Value::Bool(false)) {
            return invalid("it holds the error message of a failed command");
        }
        parse_json(text).map(|JsonOutput { signing_key, transport_key }| Self { signing_key, transport_key })
    }
}

impl fmt::Display for PublicKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "signing_key   = \"{}\"\ntransport_key = \"{}\"", self.signing_key, self.transport_key)
    }
}
