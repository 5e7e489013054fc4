//! The `[service]` table of a replica's `config.toml`, which names the program that the replica starts.
//!
//! The field comments of [`ServiceConfig`] are the source of `docs/reference/configuration.md`.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use toml::Value;

/// An argument with one of these extensions is taken for a script, and is shown.
const SCRIPT_EXTENSIONS: [&str; 12] = ["py", "go", "js", "mjs", "ts", "jar", "java", "dll", "rb", "pl", "php", "sh"];

/// The default of [`ServiceConfig::memory_bytes`].
pub const DEFAULT_PROGRAM_MEMORY_BYTES: u64 = 1 << 30;

/// The program that a replica starts. The default names none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ServiceConfig {
    /// The command that starts the service's program, such as `"python3 ledger.py"`. It is required if the genesis has
    /// `program = true`, and refused otherwise. A string is split as a shell would split it, but no shell runs it. An array is
    /// taken as it is. Messages and logs show only the executable and the script, so `env TOKEN=... program` stays secret.
    pub command: Option<CommandLine>,
    /// The program's working directory. Defaults to the home, where a relative path starts too.
    pub directory: Option<PathBuf>,
    /// The memory that each copy of the program may use, together with the processes that it starts. A replica runs one copy for
    /// calls, and a second one for reads. The limit is enforced only on Linux.
    #[serde(deserialize_with = "pbft_text::size::deserialize")]
    pub memory_bytes: u64,
}

impl Default for ServiceConfig {
    fn default() -> Self {
        Self { command: None, directory: None, memory_bytes: DEFAULT_PROGRAM_MEMORY_BYTES }
    }
}

/// The name of a program, followed by its arguments. They may hold secrets, so only serialisation gives all of them.
#[derive(Clone, PartialEq, Eq)]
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
    /// It starts with a variable, which only a shell would set.
    #[error("the command starts with NAME=value, but no shell runs it: write env NAME=value program")]
    Assignment,
}

impl CommandLine {
    fn new(words: Vec<String>) -> Result<Self, CommandLineError> {
        if words.first().is_none_or(String::is_empty) {
            return Err(CommandLineError::Empty);
        }
        if words.iter().any(|word| word.contains('\0')) {
            return Err(CommandLineError::Nul);
        }
        let first_name = words.first().and_then(|word| word.split_once('='));
        if first_name.is_some_and(|(name, _)| !name.contains('/')) {
            return Err(CommandLineError::Assignment);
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

/// Shows the executable, also after `env` and its variables, and any script. Other words become `...`.
impl fmt::Display for CommandLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = Vec::new();
        let mut expects_executable = true;
        for word in &self.0 {
            let is_plain = !word.starts_with('-') && !word.contains(['=', ':', ' ']);
            let is_script = SCRIPT_EXTENSIONS.iter().any(|extension| Path::new(word).extension() == Some(extension.as_ref()));
            if shown.is_empty() || (is_plain && (expects_executable || is_script)) {
                shown.push(word.as_str());
            } else if shown.last() != Some(&"...") {
                shown.push("...");
            }
            expects_executable &= Path::new(word).ends_with("env") || word.contains('=');
        }
        formatter.write_str(&shown.join(" "))
    }
}

impl fmt::Debug for CommandLine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

impl Serialize for CommandLine {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Only a NUL cannot be quoted.
        serializer.serialize_str(&shlex::try_join(self.0.iter().map(String::as_str)).unwrap_or_default())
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
        assert_eq!(command(&Value::try_from(&split).unwrap().to_string()), Ok(split));
    }

    #[test]
    fn only_the_executable_and_the_script_are_shown() {
        for (text, shown) in [
            ("python3 app/ledger.py", "python3 app/ledger.py"),
            ("env TOKEN=sesame KEY=sesame.py ./ledger", "env ... ./ledger"),
            ("nice /usr/bin/env TOKEN=sesame python3 -B ledger.py", "nice ... ledger.py"),
            ("./ledger --token sesame --url=https://user:sesame@host", "./ledger ..."),
            ("node https://user:sesame@host/ledger.js", "node ..."),
            ("sh -c 'TOKEN=sesame python3 ledger.py'", "sh ..."),
            ("sh -c 'login sesame; python3 ledger.py'", "sh ..."),
            ("env -S 'ledger sesame'", "env ..."),
        ] {
            let command: CommandLine = text.parse().unwrap();
            assert_eq!([format!("{command}"), format!("{command:?}")], [shown; 2]);
        }
    }

    #[test]
    fn each_mistake_in_a_command_is_named() {
        for (value, mistake) in [
            (r#"" ""#, "the command is empty"),
            ("[]", "the command is empty"),
            (r#""sh 'x""#, "the command has an unclosed quotation mark, or ends with a backslash"),
            (r#"["a\u0000"]"#, "the command has a NUL character"),
            (
                r#""TOKEN=sesame ./ledger""#,
                "the command starts with NAME=value, but no shell runs it: write env NAME=value program",
            ),
            ("[1]", "the command must be a string, or an array of strings"),
        ] {
            assert_eq!(command(value), Err(mistake.to_owned()), "{value}");
        }
    }
}
