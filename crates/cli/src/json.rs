//! Parses JSON input, and reports a mistake in one printable line.

use pbft_files::{ReadError, located_mistake};
use serde::de::DeserializeOwned;

const SYNTAX: &str = "expected one whole JSON object, with straight double quotes and without comments";

/// Parses a JSON object.
pub fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, ReadError> {
    if text.trim().is_empty() {
        return Err(ReadError::Invalid("it is empty".to_owned()));
    }
    // Serde would fill a struct from an array, field by field.
    if text.trim_start().starts_with('[') {
        return Err(ReadError::Invalid("expected a JSON object, {...}, but found an array".to_owned()));
    }
    serde_json::from_str(text).map_err(|error| ReadError::Invalid(json_mistake(&error)))
}

fn json_mistake(error: &serde_json::Error) -> String {
    let (line, column) = (error.line(), error.column());
    let message = error.to_string();
    let message = message.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&message);
    let mistake = located_mistake(line, column, message);
    if error.is_data() { mistake } else { format!("{mistake}; {SYNTAX}") }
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
            ("{“name”: 1}", SYNTAX),
            ("{\n// note\n}", "line 2, column 1: key must be a string; expected one whole JSON object"),
            ("{\"name\": \"a", SYNTAX),
            ("{\"name\": 5}", "line 1, column 10: invalid type: integer `5`, expected a string"),
            ("{\"\\u001b[0m\": 1}", "unknown field `\\u{1b}[0m`"),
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
