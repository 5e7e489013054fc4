//! Parses TOML, and reports a mistake in one printable line.

use crate::decode::line_number;
use crate::mistake::printable;
use crate::{ReadError, located_mistake};
use serde::de::DeserializeOwned;
use toml::de::{Deserializer, Error};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

const SYNTAX: &str = "expected TOML, with lines such as name = \"text\", straight quotes and plain spaces";
/// The parser needs about this many bytes for a token, and for one that can open a table.
const TOKEN_BYTES: usize = 100;
const TABLE_BYTES: usize = 1200;
/// A document may need this much memory, plus a multiple of its size. The densest of our files, a successor's proposal, stays below it.
const FREE_BYTES: usize = 64 << 20;
const MAX_EXPANSION: usize = 50;

/// Parses a TOML document. The parser's memory is a multiple of the text's size, so the caller must limit that.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> Result<T, ReadError> {
    if is_too_dense(text) {
        return Err(ReadError::Invalid("it has far more tables, values or lines than a valid file of its size".to_owned()));
    }
    let malformed = |error| ReadError::Invalid(format!("{}; {SYNTAX}", toml_mistake(text, error)));
    let document = Deserializer::parse(text).map_err(malformed)?;
    let mistake = |error| if text.trim().is_empty() { "it is empty".to_owned() } else { toml_mistake(text, error) };
    T::deserialize(document).map_err(|error| ReadError::Invalid(mistake(error)))
}

/// A file from another organisation could otherwise take 600 times its size in memory.
fn is_too_dense(text: &str) -> bool {
    let costs = Source::new(text).lex().map(|token| match token.kind() {
        TokenKind::Dot | TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket => TABLE_BYTES,
        _ => TOKEN_BYTES,
    });
    costs.fold(0, usize::saturating_add) > text.len().saturating_mul(MAX_EXPANSION).saturating_add(FREE_BYTES)
}

/// Formats a TOML error as one line, with its position in `text` and the setting's name.
pub fn toml_mistake(text: &str, mut error: Error) -> String {
    // With its input, the error would quote the whole line, which may hold a secret.
    error.set_input(None);
    let mut message = error.to_string().trim_end().replace("\nin `", ", in `");
    // So may a string in place of a table, as in `service = "env TOKEN=... program"`.
    if message.starts_with("invalid type: string")
        && let Some((_, table)) = message.rsplit_once(", expected struct ")
    {
        message = format!("invalid type: string, expected struct {table}");
    }
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return printable(&message) };
    let start_of_line = before.rsplit('\n').next().unwrap_or_default();
    let column = start_of_line.chars().count().saturating_add(1);
    located_mistake(line_number(text.as_bytes(), before.len()), column, &message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decode_text;
    use serde::Deserialize;
    use std::net::SocketAddr;
    use std::time::Duration;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields, default)]
    struct Settings {
        name: String,
        count: u64,
        listen: Option<SocketAddr>,
        #[serde(with = "crate::duration")]
        timeout: Duration,
        #[serde(deserialize_with = "crate::size::deserialize")]
        bytes: u32,
    }

    fn mistake(text: &str) -> String {
        parse_toml::<Settings>(text).unwrap_err().to_string()
    }

    #[test]
    fn a_string_in_place_of_a_table_is_not_quoted() {
        let error = parse_toml::<std::collections::BTreeMap<String, Settings>>("service = 'env TOKEN=sesame ledger'").unwrap_err();
        assert_eq!(error.to_string(), "line 1, column 11: invalid type: string, expected struct Settings, in `service`");
    }

    #[test]
    fn a_file_is_read_as_editors_save_it() {
        let clean = "timeout = \"1.5s\"\nbytes = \"2 KiB\"\n";
        let expected = Settings { timeout: Duration::from_millis(1500), bytes: 2048, ..Settings::default() };
        for text in [clean, &format!("\u{feff}{clean}"), &clean.replace('\n', "\r\n"), &clean.replace('\n', " \t\n"), clean.trim()]
        {
            assert_eq!(parse_toml::<Settings>(&decode_text(text.as_bytes()).unwrap()).unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn a_wrong_value_is_reported_with_its_position_its_cause_and_its_setting() {
        for (line, expected) in [
            ("timeout = 500", "column 11: 500 has no unit: write \"500ms\" or \"500s\", in `timeout`"),
            ("count = \"4\"", "column 9: invalid type: string \"4\", expected u64, in `count`"),
            ("listen = \"http://0.0.0.0:7100\"", "column 10: invalid socket address syntax, in `listen`"),
            ("bytes = \"8GiB\"", "column 9: 8589934592 bytes is too large"),
            ("\"\\u001b[2J\\u202e\\n\" = 1", "column 1: unknown field `\\u{1b}[2J\\u{202e}\\n`"),
        ] {
            let message = mistake(&format!("# settings\n{line}\n"));
            assert!(message.starts_with(&format!("line 2, {expected}")), "{message}");
        }
    }

    #[test]
    fn an_empty_file_is_named() {
        assert_eq!(parse_toml::<(u8,)>("\n").unwrap_err().to_string(), "it is empty");
    }

    #[test]
    fn malformed_text_is_reported_with_its_line_and_the_valid_form() {
        for line in ["name = “a”", "name\u{a0}= \"a\"", "timeout = 500ms", "count: 4", "> count = 4", "```toml", "{\"count\": 4}"]
        {
            let message = mistake(&format!("# settings\n{line}\n"));
            assert!(message.starts_with("line 2, column ") && message.ends_with(SYNTAX), "{line}: {message}");
        }
    }

    #[test]
    fn a_toml_mistake_does_not_repeat_a_password() {
        for value in
            ["http://ann:sesame@proxy:1", "ann:sesame@proxy:1", "http://ann:sesame#@p@proxy:1", "http://ann:`sesame @proxy"]
        {
            let quoted = ["count", "timeout", "bytes", "listen"].map(|name| format!("{name} = '{value}'"));
            let malformed = [format!("name = {value}"), format!("name: {value}"), format!("'{value}' = 1")];
            for line in quoted.iter().chain(&malformed) {
                let message = mistake(line);
                assert!(message.starts_with("line 1, ") && !message.contains("sesame"), "{line}: {message}");
            }
        }
    }

    #[test]
    fn a_document_that_would_take_too_much_memory_is_refused() {
        let dotted: String = (0..4000).map(|line| format!("k{line}{} = 1\n", ".a".repeat(60))).collect();
        for text in [dotted, format!("a = [{}]", "{a=1},".repeat(1 << 17)), format!("a = [{}]", "1,".repeat(1 << 20))] {
            assert_eq!(mistake(&text), "it has far more tables, values or lines than a valid file of its size");
        }
    }

    #[test]
    fn the_densest_valid_document_is_never_too_dense() {
        let key = "0".repeat(64);
        let client = format!("[[subject.succession.successor.clients]]\nsigning_key = \"{key}\"\ntransport_key = \"{key}\"\n\n");
        // Beyond the free bytes, the verdict would change with the size if one client cost more than its share.
        assert!(!is_too_dense(&client.repeat(100_000)));
    }

    #[test]
    fn deep_nesting_is_refused() {
        for text in
            [format!("a = {}", "[".repeat(1 << 15)), format!("a = {}", "{a=".repeat(1 << 15)), "a.".repeat(1 << 15) + "a = 1"]
        {
            let message = mistake(&text);
            assert!(message.contains("recurs"), "{message}");
        }
    }
}
