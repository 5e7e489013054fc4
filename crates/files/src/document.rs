//! Parses TOML, and reports a mistake in one printable line.

use crate::outline::{Outline, PIECE_BYTES};
use crate::pieces::{self, Mistake};
use crate::{Limit, ReadError, hint, read_text};
use serde::de::DeserializeOwned;
use std::ops::Range;
use std::path::Path;
use toml::de::DeTable;

/// Maximum length of a parser's message, which may quote a value of any size.
const MAX_MESSAGE_CHARS: usize = 400;

/// Reads and parses a TOML file.
pub fn read_toml<T: DeserializeOwned>(path: &Path, limit: Limit) -> Result<T, ReadError> {
    parse_toml(&read_text(path, limit)?)
}

/// Parses a TOML document. A large one is parsed in pieces, so that it needs little more memory than the text and the result.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> Result<T, ReadError> {
    if text.len() <= PIECE_BYTES {
        return toml::from_str(text).map_err(|error| ReadError::Invalid(toml_mistake(text, &error)));
    }
    pieces::deserialize(text, &Outline::of(text)?).map_err(|mistake| ReadError::Invalid(describe(text, &mistake)))
}

/// The place of a list in a TOML document, as byte offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPlace {
    /// The list's name.
    pub name: Range<usize>,
    /// Its square brackets and all between them, if it is written as `name = [...]`.
    pub brackets: Range<usize>,
    /// The end of its last item, if it is written in that way and has one.
    pub last_item_end: Option<usize>,
}

/// Finds a list that is outside all tables, so that a caller can edit the text. Returns `None` if there is none.
pub fn find_toml_list(text: &str, name: &str) -> Option<ListPlace> {
    let outline = Outline::of(text).ok()?;
    let document = DeTable::parse(&outline.text).ok()?;
    let (name, list) = document.get_ref().iter().find(|(found, _)| found.get_ref() == name)?;
    let last_item_end = list.get_ref().as_array()?.last().map(|item| outline.locate_range(&item.span()).end);
    Some(ListPlace { name: outline.locate_range(&name.span()), brackets: outline.locate_range(&list.span()), last_item_end })
}

/// Formats a TOML error as one line, with its position in `text`.
pub fn toml_mistake(text: &str, error: &toml::de::Error) -> String {
    let position = error.span().map(|span| span.start);
    describe(text, &Mistake { error: error.clone(), position, is_syntax: DeTable::parse(text).is_err() })
}

fn describe(text: &str, Mistake { error, position, is_syntax }: &Mistake) -> String {
    if text.trim().is_empty() {
        return "it is empty".to_owned();
    }
    if text.trim_start().starts_with('{') {
        return "it looks like JSON, but must be TOML, with lines such as name = \"value\"".to_owned();
    }
    let message = &*hint::without_credentials(error.message());
    let Some(before) = position.and_then(|position| text.get(..position)) else { return printable(message) };
    let index = before.matches('\n').count();
    let start = before.rsplit('\n').next().unwrap_or_default();
    let line = text.lines().nth(index).filter(|line| *is_syntax && line.len() <= PIECE_BYTES);
    let setting = hint::assignment(start).map(|(name, _)| format!("{name}: ")).unwrap_or_default();
    let hint = hint::for_value(message).or_else(|| hint::for_toml_syntax(line?));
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

    #[test]
    fn a_toml_mistake_does_not_repeat_a_password() {
        for value in
            ["http://ann:sesame@proxy:1", "ann:sesame@proxy:1", "http://ann:sesame#@p@proxy:1", "http://ann:`sesame @proxy"]
        {
            let quoted = ["count", "timeout", "bytes", "listen"].map(|name| format!("{name} = '{value}'"));
            let malformed = [format!("name = {value}"), format!("name: {value}"), format!("'{value}' = 1")];
            for line in quoted.iter().chain(&malformed) {
                let message = parse_toml::<Settings>(line).unwrap_err().to_string();
                assert!(message.starts_with("line 1, ") && !message.contains("sesame"), "{line}: {message}");
            }
        }
    }

    #[test]
    fn a_large_document_gives_the_same_messages() {
        let padding = format!("#{}\n", "-".repeat(PIECE_BYTES));
        for line in ["count = 1,024", "count = \"4\"", "timeout = 500", "nmae = 1", "name = “a”"] {
            let message = |start: &str| parse_toml::<Settings>(&format!("{start}{line}\n")).unwrap_err().to_string();
            assert_eq!(message(&padding), message("#\n"));
        }
    }

    #[test]
    fn a_document_that_would_need_too_much_memory_is_refused() {
        for (text, words) in [
            (format!("a = [{}]", "1,".repeat(2_100_002)), "2100000 items in lists"),
            (format!("a = [[{}]]", "1,".repeat(1 << 17)), "262144 words"),
            ("[a]\n".repeat(1 << 17), "262144 words"),
            (format!("name = '{}'", "a".repeat(32 << 20)), "32 MiB outside"),
            (format!("a = {}", "[".repeat(1 << 17)), "line 1"),
            (format!("a = {}", "{a=".repeat(1 << 16)), "line 1"),
            (format!("{}a = 1", "a.".repeat(1 << 16)), "recursion"),
        ] {
            let message = parse_toml::<Settings>(&text).unwrap_err().to_string();
            assert!(message.contains(words), "{message}");
        }
    }
}
