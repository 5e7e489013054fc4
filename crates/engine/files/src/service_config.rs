//! The `[service]` table of a replica's `config.toml`, which names the program that the replica starts.
//!
//! The field comments of [`ServiceConfig`] are the source of `docs/reference/configuration.md`.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use toml::Value;

/// The program that a replica starts. The default names none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceConfig {
    /// The command that starts the service's program, such as `"python3 ledger.py"`. It is required if the genesis has
    /// `program = true`, and refused otherwise. A string is split as a shell would split it, but no shell runs it. An array is
    /// taken as it is. The program runs as the replica's user, and is trusted as the daemon is.
    pub command: Option<CommandLine>,
    /// The program's working directory. Defaults to the home, where a relative path starts too.
    pub directory: Option<PathBuf>,
}

/// The name of a program, followed by its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandLine(Vec<String>);

/// The reason why a text or an array is not a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandLineError {
    /// It names no program.
    #[error("the command is empty")]
    Empty,
    /// It ends inside quotation marks, or with a backslash.
    #[error("the command has an unclosed quotation mark, or ends with a backslash")]
    Unclosed,
    /// No process can be given this character.
    #[error("the command has a NUL character")]
    Nul,
}

impl CommandLine {
    fn new(words: Vec<String>) -> Result<Self, CommandLineError> {
        if words.first().is_none_or(String::is_empty) {
            return Err(CommandLineError::Empty);
        }
        if words.iter().any(|word| word.contains('\0')) {
            return Err(CommandLineError::Nul);
        }
        Ok(Self(words))
    }

    /// The program and its arguments. There is at least one word.
    pub fn words(&self) -> &[String] {
        &self.0
    }
}

impl FromStr for CommandLine {
    type Err = CommandLineError;

    fn from_str(text: &str) -> Result<Self, CommandLineError> {
        Self::new(shlex::split(text).ok_or(CommandLineError::Unclosed)?)
    }
}

/// Quotes the words, so that the text parses to the same command.
impl fmt::Display for CommandLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Only a NUL cannot be quoted.
        formatter.write_str(&shlex::try_join(self.0.iter().map(String::as_str)).unwrap_or_default())
    }
}

impl Serialize for CommandLine {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for CommandLine {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wrong_type = |_| D::Error::custom("the command must be a string, or an array of strings");
        let command = match Value::deserialize(deserializer)? {
            Value::String(text) => text.parse(),
            other => Self::new(other.try_into().map_err(wrong_type)?),
        };
        command.map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(value: &str) -> Result<CommandLine, String> {
        let config: Result<ServiceConfig, _> = toml::from_str(&format!("command = {value}"));
        config.map(|config| config.command.unwrap()).map_err(|error| error.message().to_owned())
    }

    #[test]
    fn a_string_is_split_without_expansion_and_an_array_is_kept() {
        let split = command(r#""python3 'my ledger.py' $HOME *""#).unwrap();
        assert_eq!(split.words(), ["python3", "my ledger.py", "$HOME", "*"]);
        assert_eq!(command(r#"["python3", "my ledger.py", "$HOME", "*"]"#).unwrap(), split);
        assert_eq!(split.to_string().parse(), Ok(split));
    }

    #[test]
    fn each_mistake_in_a_command_is_named() {
        for (value, mistake) in [
            (r#"" ""#, "the command is empty"),
            ("[]", "the command is empty"),
            (r#""sh 'x""#, "the command has an unclosed quotation mark, or ends with a backslash"),
            (r#"["a\u0000"]"#, "the command has a NUL character"),
            ("[1]", "the command must be a string, or an array of strings"),
        ] {
            assert_eq!(command(value), Err(mistake.to_owned()), "{value}");
        }
    }
}
