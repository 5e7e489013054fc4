//! Parses TOML, and reports a mistake in one printable line.

use crate::{Limit, ReadError, hint, read_text};
use serde::de::DeserializeOwned;
use std::path::Path;

/// Maximum length of a parser's message, which may quote a value of any size.
const MAX_MESSAGE_CHARS: usize = 400;

/// Reads and parses a TOML file.
pub fn read_toml<T: DeserializeOwned>(path: &Path, limit: Limit) -> Result<T, ReadError> {
    parse_toml(&read_text(path, limit)?)
}

/// Parses a TOML document.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> Result<T, ReadError> {
    toml::from_str(text).map_err(|error| ReadError::Invalid(toml_mistake(text, &error)))
}

/// Formats a TOML error as one line, with its position in `text`.
pub fn toml_mistake(text: &str, error: &toml::de::Error) -> String {
    if text.trim().is_empty() {
        return "it is empty".to_owned();
    }
    if text.trim_start().starts_with('{') {
        return "it looks like JSON, but must be TOML, with lines such as name = \"value\"".to_owned();
    }
    let message = error.message();
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return printable(message) };
    let index = before.matches('\n').count();
    let start = before.rsplit('\n').next().unwrap_or_default();
    let line = text.lines().nth(index).unwrap_or_default();
    let setting = hint::assignment(start).map(|(name, _)| format!("{name}: ")).unwrap_or_default();
    let hint = hint::for_value(message).or_else(|| hint::for_toml_syntax(line).filter(|_| toml::de::DeTable::parse(text).is_err()));
    located_mistake(index.saturating_add(1), start.chars().count().saturating_add(1), &format!("{setting}{message}"), hint)
}

/// Formats a parser's message and an optional hint as one printable line.
pub fn located_mistake(line: usize, column: usize, message: &str, hint: Option<String>) -> String {
    let hint = hint.map(|hint| format!("; {}", printable(&hint))).unwrap_or_default();
    format!("line {line}, column {column}: {}{hint}", printable(message))
}

/// Escapes the characters that a terminal would interpret or hide, and shortens a long text.
fn printable(text: &str) -> String {
    let mut chars = text.chars();
    let mut shown = String::new();
    for char in chars.by_ref().take(MAX_MESSAGE_CHARS) {
        match char {
            '"' | '\'' | '\\' => shown.push(char),
            _ => shown.extend(char.escape_debug()),
        }
    }
    if chars.next().is_some() {
        shown.push_str("...");
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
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

    #[test]
    fn sizes_and_durations_are_read_with_their_units() {
        let expected = Settings { timeout: Duration::from_millis(1500), bytes: 2048, ..Settings::default() };
        assert_eq!(parse_toml::<Settings>("timeout = \"1.5s\"\r\nbytes = \"2 KiB\"\r\n").unwrap(), expected);
    }

    #[test]
    fn a_toml_mistake_names_its_position_its_cause_and_a_valid_form() {
        for (line, words) in [
            ("name = “a”", "straight quotes"),
            ("name = \"a”", "straight quotes"),
            ("name\u{a0}= \"a\"", "U+00A0"),
            ("timeout = 500", "timeout: 500 has no unit: write \"500ms\" or \"500s\""),
            ("timeout = \"500\"", "timeout: 500 has no unit"),
            ("timeout = 500ms # “fast”", "write timeout = \"500ms\""),
            ("listen = 0.0.0.0:7100", "write listen = \"0.0.0.0:7100\""),
            ("listen = \"http://0.0.0.0:7100\"", "such as 0.0.0.0:7100"),
            ("count: 4", "write count = 4"),
            ("count = 1,024", "without separators"),
            ("count = \"4\"", "without quotes"),
            ("name = 4", "in quotes"),
            ("bytes = \"8GiB\"", "bytes: 8589934592 bytes is too large"),
            ("bytes = -1", "such as \"64MiB\""),
            ("```toml", "Markdown fence"),
            ("; comment", "start with #"),
            ("\"\\u001b[2J\\u202e\\n\" = 1", "unknown field `\\u{1b}[2J\\u{202e}\\n`"),
        ] {
            let message = parse_toml::<Settings>(&format!("# settings\n{line}\n")).unwrap_err().to_string();
            assert!(message.starts_with("line 2, column ") && message.contains(words), "{line}: {message}");
        }
        assert!(parse_toml::<Settings>("{\"count\": 4}").unwrap_err().to_string().contains("looks like JSON"));
    }
}
