//! Parses JSON input, and reports a mistake in one printable line.

use pbft_text::{ReadError, located_mistake};
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::marker::PhantomData;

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

/// Reads a field that may be missing, but not null. Tools such as `jq` write null for a value that they did not find.
pub fn not_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Reads a list whose items must be objects, and not arrays of their fields.
pub fn objects<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    let items = Vec::<Object<T>>::deserialize(deserializer)?;
    Ok(items.into_iter().map(|Object(item)| item).collect())
}

struct Object<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor(PhantomData)).map(Self)
    }
}

struct ObjectVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(fields))
    }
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
