//! Imports run only from a layer to itself and to those below it.

use crate::imports::Crate;
use crate::tree::{Layer, checkout_with, file_name, root, targets};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// `pbft` launches test networks and liars through this one import.
const LAUNCHER: &str = "tools/cli/src/main.rs imports pbft-launcher";

fn upward_imports(checkout: &Path) -> Vec<String> {
    let targets = targets(checkout);
    let libraries = targets.iter().filter(|target| target.root.ends_with("lib.rs"));
    let layers: BTreeMap<&str, Layer> = libraries.map(|target| (target.package.as_str(), target.layer)).collect();
    let mut found = Vec::new();
    for target in &targets {
        for module in Crate::read(&target.root).modules() {
            let is_above = |package: &String| layers.get(package.as_str()).is_some_and(|layer| *layer > target.layer);
            let upward = module.packages().into_iter().filter(is_above);
            found.extend(upward.map(|package| format!("{} imports {package}", file_name(checkout, &module.file))));
        }
    }
    found
}

#[test]
fn imports_run_only_downwards() {
    assert_eq!(upward_imports(&root()), [LAUNCHER]);
}

/// A dependency is built and linked even if no file imports it.
#[test]
fn manifests_depend_only_downwards() {
    let targets = targets(&root());
    let layers =
        |package: &str| targets.iter().filter(|target| target.package == package).map(|target| target.layer).collect::<Vec<_>>();
    let mut upward = BTreeSet::new();
    for target in &targets {
        let manifest = std::fs::read_to_string(target.root.ancestors().nth(2).unwrap().join("Cargo.toml")).unwrap();
        let manifest: toml::Table = manifest.parse().unwrap();
        let dependencies = manifest.get("dependencies").and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::keys);
        // A library shares its manifest with the program beside it.
        let highest = layers(&target.package).into_iter().max();
        let above = dependencies.filter(|dependency| layers(dependency).into_iter().min() > highest);
        upward.extend(above.map(|dependency| format!("{} depends on {dependency}", target.package)));
    }
    assert_eq!(Vec::from_iter(upward), ["pbft-cli depends on pbft-launcher"]);
}

/// Otherwise the demo or a devnet could report a failed change with other advice than `pbft` gives.
#[test]
fn test_networks_submit_changes_only_through_the_options() {
    let mut importers = BTreeSet::new();
    for target in targets(&root()).iter().filter(|target| target.layer == Layer::Testing) {
        for module in Crate::read(&target.root).modules() {
            if module.packages().into_iter().any(|package| package == "pbft-changes") {
                importers.insert(file_name(&root(), &module.file));
            }
        }
    }
    assert!(importers.is_empty(), "call pbft_options::submit_change instead: {importers:?}");
}

#[test]
fn every_crate_is_in_a_layer() {
    let workspace: toml::Table = std::fs::read_to_string(root().join("Cargo.toml")).unwrap().parse().unwrap();
    let in_layers: BTreeSet<String> = targets(&root()).into_iter().map(|target| target.package).collect();
    let packages = workspace["workspace"]["dependencies"].as_table().unwrap().keys().map(String::as_str).chain(["pbft-cli"]);
    let outside: Vec<&str> = packages.filter(|name| name.starts_with("pbft-") && !in_layers.contains(*name)).collect();
    assert_eq!(outside, [""; 0]);
}

#[test]
fn an_upward_import_is_found_in_every_layer() {
    let checkout = checkout_with(&[
        ("engine/node/src/lib.rs", "mod run; #[cfg(test)] use pbft_liar::Lie;"),
        ("engine/node/src/run.rs", "fn run() { pbft_built_in::table() }"),
        ("engine/node/src/main.rs", "use pbft_built_in::table; use pbft_liar::Lie;"),
        ("store/kv/src/lib.rs", "use pbft_changes::Proposal; use pbft_node::run;"),
        ("operate/changes/src/lib.rs", "use {pbft_built_in::table, pbft_kv::Store};"),
        ("tools/built-in/src/lib.rs", "use pbft_kv::Store;"),
        ("testing/liar/src/lib.rs", "use pbft_built_in::table;"),
    ]);
    let expected = [
        "engine/node/src/run.rs imports pbft-built-in",
        "engine/node/src/main.rs imports pbft-liar",
        "operate/changes/src/lib.rs imports pbft-built-in",
        "store/kv/src/lib.rs imports pbft-changes",
    ];
    assert_eq!(upward_imports(checkout.path()), expected);
}
