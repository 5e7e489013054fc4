//! A file of calls: one operation on each line, after an optional `@NAME` of its client.

use pbft_crypto::{Digest, SecretKey};
use pbft_message::ClientId;
use pbft_text::escape;
use std::collections::BTreeMap;

/// Maximum number of calls in a file.
pub const MAX_CALLS: usize = 10_000;
/// Deriving a key is slow.
const MAX_CLIENTS: usize = 10_000;
const DEFAULT_CLIENT: &str = "client";

/// The calls of a file. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    pub(super) calls: Vec<ScriptCall>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScriptCall {
    pub line: usize,
    /// The line, without the white space around it.
    pub text: String,
    pub client: ClientId,
    pub operation: String,
}

/// The reason why a text is not a file of calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// It has only comments and blank lines.
    #[error("it has no calls")]
    Empty,
    /// It has more than [`MAX_CALLS`] calls.
    #[error("it has more than {MAX_CALLS} calls")]
    TooManyCalls,
    /// It names too many clients.
    #[error("it names more than {MAX_CLIENTS} clients")]
    TooManyClients,
    /// A name on this line would pass for another.
    #[error("line {0} has a control or invisible character in a word that starts with @: remove it")]
    InvisibleCharacter(usize),
}

impl Script {
    /// Reads the calls. A word `@NAME` after the first stands for that client's key, and `@@` at the start of a word for `@`.
    pub fn parse(text: &str) -> Result<Self, ScriptError> {
        let mut clients = Clients::default();
        let mut calls = Vec::new();
        let text = text.replace("\r\n", "\n");
        for (line, text) in (1..).zip(text.split(['\n', '\r'])) {
            // Files that were joined have a byte order mark at the start of each.
            let text = text.trim_start_matches('\u{feff}').trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            if calls.len() == MAX_CALLS {
                return Err(ScriptError::TooManyCalls);
            }
            if text.split_whitespace().filter_map(client_name).any(|name| escape(name) != name) {
                return Err(ScriptError::InvisibleCharacter(line));
            }
            let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
            let (name, operation) = client_name(first).map_or((DEFAULT_CLIENT, text), |name| (name, rest.trim_start()));
            calls.push(ScriptCall {
                line,
                text: text.to_owned(),
                client: clients.named(name)?,
                operation: clients.expand(operation)?,
            });
        }
        if calls.is_empty() { Err(ScriptError::Empty) } else { Ok(Self { calls }) }
    }
}

impl ScriptCall {
    /// A call that is in no file.
    pub fn probe(operation: impl Into<String>) -> Self {
        Self { line: 0, text: String::new(), client: client_with_name(DEFAULT_CLIENT), operation: operation.into() }
    }
}

#[derive(Default)]
struct Clients<'a>(BTreeMap<&'a str, ClientId>);

impl<'a> Clients<'a> {
    fn named(&mut self, name: &'a str) -> Result<ClientId, ScriptError> {
        let client = *self.0.entry(name).or_insert_with(|| client_with_name(name));
        if self.0.len() > MAX_CLIENTS { Err(ScriptError::TooManyClients) } else { Ok(client) }
    }

    /// Replaces the names in an operation, and keeps the white space between its words.
    fn expand(&mut self, operation: &'a str) -> Result<String, ScriptError> {
        let mut expanded = String::new();
        for piece in operation.split_inclusive(char::is_whitespace) {
            let (word, space) = piece.split_at(piece.trim_end().len());
            match client_name(word) {
                Some(name) => expanded.push_str(&self.named(name)?.to_string()),
                None => expanded.push_str(word.strip_prefix('@').filter(|rest| rest.starts_with('@')).unwrap_or(word)),
            }
            expanded.push_str(space);
        }
        Ok(expanded)
    }
}

fn client_name(word: &str) -> Option<&str> {
    word.strip_prefix('@').filter(|name| !name.is_empty() && !name.starts_with('@'))
}

fn client_with_name(name: &str) -> ClientId {
    let seed = Digest::of("pbft service test", &[name.as_bytes()]);
    ClientId(SecretKey::from_seed(seed.as_bytes()).public())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_may_name_its_client_and_others() {
        let script = Script::parse("# note\n@alice pay @bob 5\n\ntotal  now\n@bob\n@@home a@b @").unwrap();
        let found: Vec<_> = script.calls.iter().map(|call| (call.line, call.client, call.operation.as_str())).collect();
        let [alice, bob, client] = ["alice", "bob", "client"].map(client_with_name);
        let payment = format!("pay {bob} 5");
        assert_eq!(found, [(2, alice, payment.as_str()), (4, client, "total  now"), (5, bob, ""), (6, client, "@home a@b @")]);
    }

    #[test]
    fn a_file_from_windows_gives_the_same_calls() {
        assert_eq!(Script::parse("\u{feff}@alice open\r\n\r\ntotal\r\n").unwrap(), Script::parse("@alice open\n\ntotal").unwrap());
    }

    #[test]
    fn indentation_other_spaces_and_other_line_ends_give_the_same_calls() {
        let calls = |text| {
            Vec::from_iter(Script::parse(text).unwrap().calls.into_iter().map(|call| (call.line, call.client, call.operation)))
        };
        for text in [
            "\t# note\n@alice\topen\n@bob \t total",
            "  # note\n  @alice   open  \n\t@bob total\t",
            "# note\n@alice\u{a0}open\n\u{feff}@bob\u{3000}total",
            "# note\r@alice open\r@bob total\r",
        ] {
            assert_eq!(calls(text), calls("# note\n@alice open\n@bob total"), "{text:?}");
        }
        assert_eq!(calls("pay\t@bob\t5")[0].2, format!("pay\t{}\t5", client_with_name("bob")));
    }

    #[test]
    fn a_name_with_an_invisible_character_is_refused() {
        assert_eq!(Script::parse("@alice open\npay @alice\u{200b} 5"), Err(ScriptError::InvisibleCharacter(2)));
    }

    #[test]
    fn the_number_of_calls_is_limited() {
        assert_eq!(Script::parse("# nothing\n"), Err(ScriptError::Empty));
        assert_eq!(Script::parse(&"a\n".repeat(MAX_CALLS)).unwrap().calls.len(), MAX_CALLS);
        assert_eq!(Script::parse(&"a\n".repeat(MAX_CALLS + 1)), Err(ScriptError::TooManyCalls));
    }
}
