//! Builds the amendments of the parameters and the quota.

use crate::changes::error::Error;
use pbft_message::{Amendment, Configuration, Parameters};
use pbft_services::null;
use toml::{Table, Value};

/// Sets the quota, unless the service has no state.
pub fn quota_amendment(current: &Configuration, bytes: u64) -> Result<Amendment, Error> {
    if current.amended().service.name == null::NAME {
        return Err(Error::NoState);
    }
    Ok(Amendment::Quota { bytes })
}

/// Applies settings of the form `NAME=VALUE`, read as the genesis would read them.
pub fn with_settings(current: &Parameters, settings: &[String]) -> Result<Parameters, Error> {
    let mut parameters = Parameters { first_threshold: None, ..current.clone() };
    for setting in settings {
        let (name, value) = setting.split_once('=').ok_or_else(|| Error::NotASetting(setting.clone()))?;
        let mut table = Table::try_from(&parameters)?;
        table.insert(name.trim().to_owned(), value.trim().parse().map_or_else(|_| Value::String(value.to_owned()), Value::Integer));
        let invalid = |error: toml::de::Error| Error::BadSetting(setting.clone(), error.message().to_owned());
        parameters = table.try_into().map_err(invalid)?;
    }
    Ok(parameters)
}
