//! The table of the built-in services.
//!
//! A new built-in service needs one row in `SERVICES`.

use pbft_message::ServiceParameters;
use pbft_protocol::service::Service;
use pbft_services::kv::{self, KeyValueStore};
use pbft_services::null::{self, NullService};

/// Creates a service in its initial state.
pub type Constructor = fn(&ServiceParameters) -> Box<dyn Service>;

/// A built-in service.
pub struct BuiltIn {
    /// Its name in a genesis.
    pub name: &'static str,
    /// Its description in the help of a command.
    pub summary: &'static str,
    constructor: Constructor,
}

/// The table.
pub const SERVICES: [BuiltIn; 2] = [
    BuiltIn { name: kv::NAME, summary: "The key-value store", constructor: |parameters| Box::new(KeyValueStore::new(parameters)) },
    BuiltIn { name: null::NAME, summary: "A service that does nothing, for benchmarks", constructor: |_| Box::new(NullService) },
];

/// A genesis names a service that is not built in.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the genesis names the service {0:?}, but this program has only {names}", names = listed_names())]
pub struct UnknownService(pub String);

/// The constructor of the service with this name.
pub fn constructor(name: &str) -> Result<Constructor, UnknownService> {
    let row = SERVICES.into_iter().find(|row| row.name == name);
    row.map(|row| row.constructor).ok_or_else(|| UnknownService(name.to_owned()))
}

/// The names of the built-in services.
pub fn names() -> impl Iterator<Item = &'static str> {
    SERVICES.into_iter().map(|row| row.name)
}

/// The names as part of a sentence, such as "kv and null".
pub fn listed_names() -> String {
    let [others @ .., last] = SERVICES.map(|row| row.name);
    format!("{} and {last}", others.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_gives_its_service() {
        let version = |name| constructor(name).unwrap()(&ServiceParameters::default()).max_version();
        assert_eq!(names().collect::<Vec<_>>(), ["kv", "null"]);
        assert_eq!((version("kv"), version("null")), (kv::NEWEST_STORE_VERSION, 1));
    }

    #[test]
    fn another_name_is_refused_with_the_known_ones() {
        let refusal = constructor("KV").unwrap_err();
        assert_eq!(refusal.to_string(), "the genesis names the service \"KV\", but this program has only kv and null");
    }
}
