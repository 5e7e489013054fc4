//! Checks on the source tree: dependency rules, module headers, and the coverage of rules and error codes.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod circles;
mod imports;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use tree::root;

/// Every package that a build of `package` alone compiles.
fn reached(package: &str, options: &[&str]) -> BTreeSet<String> {
    let selection = [&["--edges=normal,build", "--package", package], options].concat();
    compiled(&selection).iter().map(|line| line.split(' ').next().unwrap().to_owned()).collect()
}

#[track_caller]
fn assert_reaches_none(package: &str, options: &[&str], banned: &[&str]) {
    let reached = reached(package, options);
    assert!(reached.contains("pbft-crypto"), "the check sees the dependencies of {package}");
    let found: Vec<_> = banned.iter().filter(|name| reached.contains(**name)).collect();
    assert!(found.is_empty(), "{package} must not reach {found:?}");
}

#[test]
fn the_production_daemon_reaches_no_byzantine_code() {
    assert_reaches_none("pbft-node", &["--all-features"], &["pbft-byzantine"]);
    assert!(reached("pbft-cli", &[]).contains("pbft-byzantine"), "the check would see it if it were there");
}

#[test]
fn a_daemon_for_a_service_in_rust_compiles_no_store() {
    assert_reaches_none("pbft-node", &["--no-default-features"], &["pbft-services", "pbft-program"]);
}

#[test]
fn the_gateway_reaches_neither_the_daemon_nor_test_networks() {
    assert_reaches_none("pbft-gateway", &["--all-features"], &["pbft-node", "pbft-localnet", "pbft-byzantine"]);
}

/// `serde_json` would break type inference in the programs that use them.
#[test]
fn the_client_libraries_compile_no_command_line() {
    assert_reaches_none("pbft-kv", &[], &["clap", "serde_json", "pbft-replica"]);
}

#[test]
fn the_pure_crates_reach_no_runtime_no_sockets_and_no_files() {
    let runtimes = ["tokio", "quinn", "crossbeam-channel", "rayon", "pbft-network"];
    let files = ["pbft-os", "pbft-storage", "procfs-core", "rustix", "tempfile"];
    for pure in ["pbft-protocol", "pbft-services", "pbft-byzantine"] {
        assert_reaches_none(pure, &["--all-features"], &[runtimes, files].concat());
    }
}

/// The packages that a build compiles, each with its features.
fn compiled(selection: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} with {f}"])
        .args(selection)
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(|line| line.replace(" (*)", "")).collect()
}

/// A package whose features differ is compiled again, and so is everything that depends on it.
#[test]
fn the_tests_reuse_the_build_of_the_demo() {
    let demo = compiled(&["--edges=normal,build"]);
    let tests = compiled(&["--edges=normal,build,dev", "--workspace"]);
    assert!(demo.iter().any(|package| package.starts_with("tokio v")), "{demo:?}");
    assert_eq!(Vec::from_iter(demo.difference(&tests)), Vec::<&String>::new(), "the tests enable other features of these");

    let manifest: toml::Table = std::fs::read_to_string(root().join("Cargo.toml")).unwrap().parse().unwrap();
    assert_eq!(manifest["profile"]["dev"].get("lto"), None, "this also causes a second build: see .cargo/config.toml");
}

#[test]
fn the_service_trait_has_at_most_eight_methods() {
    let source = std::fs::read_to_string(root().join("crates/protocol/src/service/state_machine.rs")).unwrap();
    let service = syn::parse_file(&source).unwrap().items.into_iter().find_map(|item| match item {
        syn::Item::Trait(found) if found.ident == "Service" => Some(found),
        _ => None,
    });
    assert!(service.unwrap().items.len() <= 8, "add a capability instead");
}

const CORE: &str = "crates/protocol/src/agreement";

/// The modules of the core that a file imports, as paths such as `rules::log::Log`.
fn imports(path: &Path, text: &str) -> Vec<String> {
    let module = path.strip_prefix(root().join(CORE)).unwrap().with_extension("");
    let mut parent: Vec<&str> = module.iter().map(|part| part.to_str().unwrap()).filter(|part| *part != "mod").collect();
    parent.pop();
    let lines = text.lines().take_while(|line| *line != "#[cfg(test)]");
    let code: Vec<&str> = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
    let code = code.join("\n").replace("super::", &format!("crate::agreement::{}::", parent.join("::")));
    let paths = code.split("crate::agreement::").skip(1).map(|rest| rest.trim_start_matches(':'));
    paths.map(|rest| rest.chars().take_while(|char| char.is_alphanumeric() || "_:".contains(*char)).collect()).collect()
}

#[test]
fn the_rules_import_no_tuning() {
    let allowed = ["rules", "alarm", "bodies", "effects", "members", "reason", "record", "rejection", "voting"];
    let is_allowed = |module: &str| allowed.contains(&module.split([':', '/', '.']).next().unwrap());
    let mut checked = 0;
    for (path, text) in sources(&[CORE]) {
        if is_allowed(path.strip_prefix(root().join(CORE)).unwrap().to_str().unwrap()) {
            let upward: Vec<String> = imports(&path, &text).into_iter().filter(|import| !is_allowed(import)).collect();
            assert_eq!(upward, Vec::<String>::new(), "{}", path.display());
            assert!(!text.contains("Duration") && !text.contains("Now"), "{} must not know the time", path.display());
            checked += 1;
        }
    }
    assert!(checked >= 20, "only {checked} files were checked");
}

#[test]
fn the_timers_do_not_import_the_replica_that_uses_them() {
    let sources = sources(&[&format!("{CORE}/liveness")]);
    let all: Vec<String> = sources.iter().flat_map(|(path, text)| imports(path, text)).collect();
    assert!(all.contains(&"context::Context".to_owned()) && all.contains(&"reason::Reason".to_owned()), "{all:?}");
    assert!(!all.iter().any(|import| import.starts_with("replica")), "{all:?}");
}

#[test]
fn every_rule_has_one_section_in_the_specification() {
    let pages =
        ["protocol", "store"].map(|page| std::fs::read_to_string(root().join(format!("docs/internals/{page}.md"))).unwrap());
    let headings = pages.iter().flat_map(|page| page.lines()).filter(|line| line.starts_with('#'));
    let mut rules: Vec<u32> = headings.filter_map(|line| line.split(' ').nth(1)?.strip_prefix('R')?.parse().ok()).collect();
    rules.sort_unstable();
    assert_eq!(rules, Vec::from_iter(1..=40));
}

#[test]
fn every_rule_has_a_test_that_is_named_after_it() {
    let tests: String = sources(&["crates", "tests"]).into_values().collect();
    let untested: Vec<String> =
        (1..=29).map(|rule| format!("r{rule:02}_")).filter(|prefix| !tests.contains(&format!("fn {prefix}"))).collect();
    assert!(untested.is_empty(), "rules without a test: {untested:?}");
}

/// Programs rely on the codes of errors and of doctor's findings.
#[test]
fn every_code_is_in_the_reference() {
    let source: String = sources(&["crates", "tests/simulator"]).into_values().collect();
    let of = |call: &str| -> BTreeSet<String> {
        let calls = source.split(call).skip(1).filter_map(|rest| rest.split_once('"').filter(|(before, _)| before.len() < 60));
        let codes = calls.filter_map(|(_, rest)| rest.split('"').next());
        codes.filter(|code| code.chars().all(char::is_alphanumeric)).map(str::to_owned).collect()
    };
    let codes: BTreeSet<String> = ["Failure::new(", "Finding::warning(", "Finding::critical("]
        .into_iter()
        .flat_map(of)
        .filter(|code| code.len() > 1)
        .collect();
    assert!(codes.len() > 40, "{codes:?}");
    let reference = std::fs::read_to_string(root().join("docs/reference/errors.md")).unwrap();
    let missing: Vec<&String> = codes.iter().filter(|code| !reference.contains(&format!("`{code}`"))).collect();
    assert!(missing.is_empty(), "docs/reference/errors.md lacks {missing:?}");
}

#[test]
fn every_module_opens_with_a_doc_comment() {
    let sources = sources(&["crates", "tests", "fuzz/targets"]);
    let undocumented: Vec<&PathBuf> = sources.iter().filter(|(_, text)| !text.starts_with("//! ")).map(|(path, _)| path).collect();
    assert!(sources.len() > 400 && undocumented.is_empty(), "{undocumented:?}");
}

/// The Rust files below `folders`, with their text.
fn sources(folders: &[&str]) -> BTreeMap<PathBuf, String> {
    let mut todo: Vec<PathBuf> = folders.iter().map(|folder| root().join(folder)).collect();
    let mut sources = BTreeMap::new();
    while let Some(path) = todo.pop() {
        if path.is_dir() && !path.is_symlink() {
            todo.extend(std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            sources.insert(path.clone(), std::fs::read_to_string(path).unwrap());
        }
    }
    sources
}

#[test]
fn no_help_of_an_option_types_its_default_or_its_limit_as_a_number() {
    let precedes_number = |text: &str, words: &str| text.split(words).skip(1).any(|rest| rest.starts_with(char::is_numeric));
    let mut typed = Vec::new();
    for (path, source) in sources(&["crates"]) {
        let mut help = String::new();
        for line in source.lines().map(str::trim) {
            if let Some(comment) = line.strip_prefix("///") {
                help.push_str(&comment.to_lowercase());
                continue;
            }
            let phrases = ["default is ", "default: ", "defaults to ", "at most ", "up to "];
            if line.starts_with("#[arg(") && phrases.iter().any(|words| precedes_number(&help, words)) {
                typed.push(format!("{}:{help}", path.display()));
            }
            help.clear();
        }
    }
    assert!(typed.is_empty(), "use #[arg(help = format!(..))] with the constant: {typed:#?}");
}
