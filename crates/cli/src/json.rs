//! Parses JSON input, and reports a mistake in one printable line.

use pbft_files::{ReadError, hint, located_mistake};
use serde::de::DeserializeOwned;

/// Parses a JSON object.
pub fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, ReadError> {
    if text.trim().is_empty() {
        return Err(ReadError::Invalid("it is empty".to_owned()));
    }
    // Serde would fill a struct from an array, field by field.
    if text.trim_start().starts_with('[') {
        return Err(ReadError::Invalid("expected a JSON object, {...}, but found an array".to_owned()));
    }
    serde_json::from_str(text).map_err(|error| ReadError::Invalid(json_mistake(text, &error)))
}

fn json_mistake(text: &str, error: &serde_json::Error) -> String {
    let (line, column) = (error.line(), error.column());
    let message = error.to_string();
    let message = message.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&message);
    let hint = if error.is_eof() {
        Some("the text is truncated, or a closing bracket or quote is missing".to_owned())
    } else if error.is_syntax() {
        // The column counts bytes, and points into the offending character.
        let line = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
        line.char_indices().take_while(|(offset, _)| *offset < column).last().and_then(|(_, found)| syntax_hint(found))
    } else {
        hint::for_value(message)
    };
    located_mistake(line, column, message, hint)
}

/// Advice for the character at which JSON stops being valid.
fn syntax_hint(found: char) -> Option<String> {
    match found {
        '\'' => Some("JSON needs double quotes (\")".to_owned()),
        '`' => Some(hint::FENCE.to_owned()),
        '/' | '#' => Some("JSON has no comments".to_owned()),
        _ => hint::for_character(found),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Settings {
        name: String,
    }

    #[test]
    fn a_json_mistake_names_its_cause() {
        for (text, words) in [
            ("{“name”: 1}", "straight quotes"),
            ("{'name': 1}", "double quotes"),
            ("{\n// note\n}", "line 2, column 1: key must be a string; JSON has no comments"),
            ("{\"name\": \"a", "truncated"),
            ("{\"name\": 5}", "in quotes"),
            ("{\"\\u001b[0m\": 1}", "unknown field `\\u{1b}[0m`"),
            ("```json\n{}\n```", "Markdown fence"),
            ("[]", "found an array"),
            (" \n", "it is empty"),
        ] {
            let message = parse_json::<Settings>(text).unwrap_err().to_string();
            assert!(message.contains(words), "{text}: {message}");
        }
    }

    #[test]
    fn a_long_value_is_not_repeated_in_full() {
        let message = parse_json::<Settings>(&format!("{{\"{}\": 1}}", "x".repeat(10_000))).unwrap_err().to_string();
        assert!(message.len() < 500 && message.ends_with("..."), "{message}");
    }
}
