//! Lets environment variables override the settings of a TOML file.

use pbft_text::{ReadError, parse_toml, toml_mistake};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use toml::{Table, Value};

/// The variables with a common prefix. The rest of a name is the setting, with `__` between a table and its key.
#[derive(Clone, Debug)]
pub struct Overrides {
    prefix: &'static str,
    variables: BTreeMap<String, String>,
}

impl Overrides {
    /// Collects this process's variables. An empty one counts as unset.
    pub fn from_environment(prefix: &'static str) -> Self {
        let all = std::env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
        Self { prefix, variables: all.filter(|(name, value)| name.starts_with(prefix) && !value.trim().is_empty()).collect() }
    }

    /// Parses a document, which must be valid by itself, and applies the variables. An error names the variable at fault.
    pub fn parse<T: DeserializeOwned>(&self, text: &str) -> Result<T, ReadError> {
        let (mut settings, mut document): (T, Table) = (parse_toml(text)?, parse_toml(text)?);
        for (name, value) in &self.variables {
            set(&mut document, &name.trim_start_matches(self.prefix).to_lowercase(), value.trim());
            let invalid = |error: toml::de::Error| {
                let may_lack_table = !name.contains("__") && error.message().starts_with("unknown field");
                let hint = if may_lack_table { "; two underscores separate a table from its key" } else { "" };
                ReadError::Invalid(format!("the variable {}: {}{hint}", name.escape_debug(), toml_mistake(text, error)))
            };
            settings = document.clone().try_into().map_err(invalid)?;
        }
        Ok(settings)
    }

    /// Adds the names of the variables to a message about the settings, whose reader would otherwise look only in the file.
    pub fn mention_in(&self, message: String) -> String {
        let names: Vec<&str> = self.variables.keys().map(String::as_str).collect();
        if names.is_empty() { message } else { format!("{message} (the environment sets {})", names.join(", ")) }
    }
}

/// Sets one setting. Text needs no quotation marks, and a list no brackets.
fn set(document: &mut Table, setting: &str, text: &str) {
    let value = text.parse::<Value>().unwrap_or_else(|_| match document.get(setting) {
        Some(Value::Array(_)) => Value::Array(text.split(',').map(|item| item.trim().into()).collect()),
        _ => text.into(),
    });
    if let Some((table, key)) = setting.split_once("__")
        && let Value::Table(table) = document.entry(table).or_insert_with(|| Table::new().into())
    {
        table.insert(key.to_owned(), value);
    } else {
        document.insert(setting.to_owned(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_replace_and_add_settings_of_each_type() {
        let variables = [("P_HOSTS", "[::1]:1, b:2"), ("P_LIMITS__COUNT", "8"), ("P_STORAGE__CACHE_BYTES", "1GiB\r")];
        let overrides = Overrides { prefix: "P_", variables: variables.map(|(name, value)| (name.into(), value.into())).into() };
        let expected = "hosts = ['[::1]:1', 'b:2']\nlimits = { count = 8, other = 2 }\nstorage.cache_bytes = '1GiB'";
        let found: Table = overrides.parse("hosts = []\n[limits]\ncount = 1\nother = 2").unwrap();
        assert_eq!(found, expected.parse().unwrap());
    }
}
