//! The store's part of a genesis.

use pbft_message::Genesis;
use pbft_text::size;

/// The store's name in a genesis.
pub const NAME: &str = "kv";

/// Whether the cluster of this genesis replicates the store.
pub fn is_store(genesis: &Genesis) -> bool {
    genesis.service.name == NAME
}

/// Whether the cluster of this genesis can answer the store's reads: it replicates the store, or a program whose state is in one.
pub fn has_store(genesis: &Genesis) -> bool {
    is_store(genesis) || genesis.service.program
}

/// A cluster replicates the service of this name instead of the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this cluster replicates the service {0:?}, not the key-value store (kv)")]
pub struct NotTheStore(pub String);

/// Fails unless the cluster of this genesis [has a store](has_store).
pub fn check_has_store(genesis: &Genesis) -> Result<(), NotTheStore> {
    if has_store(genesis) { Ok(()) } else { Err(NotTheStore(genesis.service.name.clone())) }
}

/// Describes each doubtful setting of the store in a sentence that names it. The genesis of another service has none.
pub fn genesis_warnings(genesis: &Genesis) -> Vec<String> {
    let (value, request) = (genesis.service.max_value_bytes, genesis.parameters.max_request_bytes);
    if !is_store(genesis) || value < request {
        return Vec::new();
    }
    let (value, request) = (size::display(value as u64), size::display(request as u64));
    vec![format!("service.max_value_bytes is {value}, but parameters.max_request_bytes allows only {request} in all")]
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_samples::first_genesis;

    fn genesis() -> Genesis {
        first_genesis("test", Vec::new())
    }

    #[test]
    fn a_genesis_that_names_no_service_replicates_the_store() {
        assert!(is_store(&genesis()));
    }

    #[test]
    fn only_the_store_warns_of_values_that_fit_no_request() {
        let mut genesis = genesis();
        assert_eq!(genesis_warnings(&genesis), [""; 0]);
        genesis.service.max_value_bytes = genesis.parameters.max_request_bytes;
        let limit = size::display(2 << 20);
        let expected = format!("service.max_value_bytes is {limit}, but parameters.max_request_bytes allows only {limit} in all");
        assert_eq!(genesis_warnings(&genesis), [expected]);
        genesis.service.name = "counter".to_owned();
        assert_eq!(genesis_warnings(&genesis), [""; 0]);
    }
}
