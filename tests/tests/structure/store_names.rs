//! The engine's code does not name the store. `layers` checks that it does not import it.

use crate::imports::Crate;
use crate::tree::{Layer, checkout_with, file_name, root, targets};
use std::path::Path;

/// Stored genesis files depend on the store's name, so one place in the engine spells it.
const STORED_NAME: &str = "engine/message/src/genesis.rs has \"kv\"";
/// The first bytes of the store's commands, of those with a login, and of its first policy.
const PREFIXES: [&str; 3] = [r"\xfe\xff\xff\xff", r"\xfd\xff\xff\xff", "pbft founders"];

/// Whether an identifier or a literal has the store's name, one of its versions, or one of its prefixes.
fn names_store(word: &str) -> bool {
    let lower = word.to_lowercase();
    let has_name = lower.split(|char: char| !char.is_alphanumeric()).any(|part| part == "kv") || word.contains("Kv");
    let letters = lower.replace(['_', '-', ' '], "");
    has_name
        || letters.contains("keyvalue")
        || word.contains("STORE_VERSION")
        || PREFIXES.iter().any(|prefix| word.contains(prefix))
}

fn mentions(checkout: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for target in targets(checkout).iter().filter(|target| target.layer == Layer::Engine) {
        for module in Crate::read(&target.root).modules() {
            // The standard library's maps have methods such as `first_key_value`.
            let words = module.words.iter().filter(|word| names_store(word) && !word.ends_with("_key_value"));
            found.extend(words.map(|word| format!("{} has {word}", file_name(checkout, &module.file))));
        }
    }
    found
}

#[test]
fn the_engine_does_not_name_the_store() {
    assert_eq!(mentions(&root()), [STORED_NAME]);
}

/// This question compares the service's name, so it is allowed only for the reasons that ARCHITECTURE.md gives.
#[test]
fn only_three_files_of_the_engine_ask_for_the_default_service() {
    let mut askers = Vec::new();
    for target in targets(&root()).iter().filter(|target| target.layer == Layer::Engine) {
        for module in Crate::read(&target.root).modules() {
            if module.words.iter().any(|word| word == "has_default_service") {
                askers.push(file_name(&root(), &module.file));
            }
        }
    }
    let expected = [
        "engine/message/src/genesis_name.rs",
        "engine/node/src/pipeline/snapshot/mod.rs",
        "engine/protocol/src/execution/service_setup.rs",
    ];
    assert_eq!(askers, expected);
}

#[test]
fn each_way_to_name_the_store_is_found() {
    for word in
        ["\"kv\"", "is_kv", "KvError", "KeyValueStore", "\"a key-value store\"", "SEALING_STORE_VERSION", r#"b"\xfe\xff\xff\xff""#]
    {
        let text = format!("/// Unlike \"kv\".\nfn f() {{ map.first_key_value() == {word} }}");
        let checkout =
            checkout_with(&[("engine/x/src/lib.rs", &text), ("engine/x/src/main.rs", &text), ("store/y/src/lib.rs", &text)]);
        assert_eq!(mentions(checkout.path()), [format!("engine/x/src/lib.rs has {word}")]);
    }
}
