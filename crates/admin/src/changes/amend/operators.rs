//! Finds an operator, and builds the amendments that add and remove one.

use super::id_prefix::{ClientArgument, find_by_prefix};
use super::threshold::kept_threshold;
use crate::ceremony::Names;
use crate::changes::error::Error;
use pbft_message::{Amendment, ChangeError, ClientEntry, ClientId, Configuration};

/// Fails if the cluster has no operators who could sign a change.
pub fn check_changeable(current: &Configuration) -> Result<(), Error> {
    if current.amended().operators.is_empty() {
        return Err(ChangeError::Invalid("the cluster has no operators, so it can never change".to_owned()).into());
    }
    Ok(())
}

/// Adds an operator. Without a `threshold`, the same share of the operators must sign afterwards, rounded up.
pub fn operator_addition(added: ClientEntry, threshold: Option<u32>, current: &Configuration) -> Amendment {
    let operators = others_than(added.signing_key, current).saturating_add(1);
    let threshold = threshold.unwrap_or_else(|| kept_threshold(current, operators));
    Amendment::Operators { add: vec![added], remove: Vec::new(), threshold }
}

/// Removes an operator. Without a `threshold`, the same share of the operators must sign afterwards, rounded up.
pub fn operator_removal(operator: ClientId, threshold: Option<u32>, current: &Configuration) -> Amendment {
    let threshold = threshold.unwrap_or_else(|| kept_threshold(current, others_than(operator, current)));
    Amendment::Operators { add: Vec::new(), remove: vec![operator], threshold }
}

/// The number of the other operators. It is the same before and after the change, so a repeated command is recognised.
fn others_than(operator: ClientId, current: &Configuration) -> usize {
    current.amended().operators.iter().filter(|entry| entry.signing_key != operator).count()
}

/// The operator with this key. Former operators count too, so that a repeated removal is recognised.
pub fn find_operator(key: &ClientArgument, current: &Configuration) -> Result<ClientId, Error> {
    match key {
        ClientArgument::Key(operator) => Ok(*operator),
        ClientArgument::Prefix(prefix) => {
            let entries = current.history().flat_map(|configuration| &configuration.amended().operators);
            let found = find_by_prefix(entries.map(|entry| entry.signing_key), |key| *key, prefix)?;
            found.ok_or_else(|| Error::UnknownOperator(prefix.clone()))
        }
    }
}

/// The organisation's operator, or its last one if it has left, so that a repeated removal is recognised.
pub fn operator_of(organisation: &str, current: &Configuration, names: &Names) -> Result<ClientId, Error> {
    for configuration in current.history() {
        let operators = configuration.amended().operators.iter().map(|entry| entry.signing_key);
        let own: Vec<ClientId> = operators.filter(|key| names.of_key(key.0).as_deref() == Some(organisation)).collect();
        match own.as_slice() {
            [] => {}
            [operator] => return Ok(*operator),
            _ => return Err(Error::SeveralOperators(organisation.to_owned())),
        }
    }
    Err(Error::NoOperatorOf(organisation.to_owned()))
}
