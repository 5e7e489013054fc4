//! Reads a member's public keys from a card, or in the forms that `pbft keygen` and `pbft key` print.

use crate::json::parse_json;
use pbft_admin::ceremony::{Card, CardError, PublicKeys, Role};
use pbft_crypto::PublicKey;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_text::{Limit, ReadError, decode_text, parse_toml};
use serde::Deserialize;
use serde_json::Value;
use std::path::Path;

/// Precedes the present signing key in the output of `pbft key rotate`.
pub const PREDECESSOR_COMMENT: &str = "# replaces signing key ";

/// What a file says about one member.
pub struct KeysFile {
    pub keys: PublicKeys,
    /// The signing key that these keys replace, if the file is the text output of `pbft key rotate`.
    pub predecessor: Option<PublicKey>,
    pub card: Option<Card>,
}

/// The keys in a command's JSON output, which has other fields too.
#[derive(Deserialize)]
struct JsonOutput {
    signing_key: PublicKey,
    transport_key: PublicKey,
}

impl KeysFile {
    /// Reads a file, or standard input if `path` is `-`. A card must have keys for `role`; the other forms name no role.
    pub fn read(path: &Path, role: Role) -> Result<Self, Failure> {
        let name = input_name(path);
        let invalid = |error| {
            Failure::configuration(format!("{name}: {error}; expected the output of pbft keygen or pbft key show, or a card"))
        };
        let text = read_input(path, Limit::KEY).and_then(|bytes| decode_text(&bytes)).map_err(invalid)?;
        let card = match Card::parse(&text) {
            Ok(card) => Some(card),
            Err(CardError::NotACard) => None,
            Err(error) => return Err(Failure::configuration(format!("{name}: {error}"))),
        };
        let keys = match &card {
            Some(card) => card.member(role).ok_or_else(|| {
                let message = format!("{name}: the card of {} has no {role}: ask for one made with --roles {role}", card.name);
                Failure::new(ExitCode::Configuration, "WrongRole", message)
            })?,
            None => parse(&text).map_err(invalid)?,
        };
        let predecessor = text.lines().find_map(|line| line.strip_prefix(PREDECESSOR_COMMENT)?.trim().parse().ok());
        Ok(Self { keys, predecessor, card })
    }
}

fn parse(text: &str) -> Result<PublicKeys, ReadError> {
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
    parse_json(text).map(|JsonOutput { signing_key, transport_key }| PublicKeys { signing_key, transport_key })
}
