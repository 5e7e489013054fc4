//! No two files of a crate import each other, directly or through others. A re-export counts as an import, and a call of a method
//! does not.

use crate::imports::Crate;
use crate::tree::{checkout_with, crate_roots, file_name, root};
use petgraph::algo::tarjan_scc;
use petgraph::graphmap::DiGraphMap;
use std::path::Path;

/// The imports that are part of a circle.
fn circular_imports(checkout: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for crate_root in crate_roots(checkout) {
        let read = Crate::read(&crate_root);
        let mut graph: DiGraphMap<&Path, ()> = DiGraphMap::new();
        for (file, imported) in read.imported_files() {
            graph.extend(imported.into_iter().map(|other| (file, other)));
        }
        for group in tarjan_scc(&graph).into_iter().filter(|group| group.len() > 1) {
            let imports = graph.all_edges().filter(|(from, to, ())| group.contains(from) && group.contains(to));
            found
                .extend(imports.map(|(from, to, ())| format!("{} imports {}", file_name(checkout, from), file_name(checkout, to))));
        }
    }
    found.sort();
    found
}

#[test]
fn no_files_import_each_other() {
    let found = circular_imports(&root());
    assert!(found.is_empty(), "move what both sides need into a file of its own: {found:#?}");
}

/// The circular imports of a crate in which `a.rs` imports `b/mod.rs`, which imports `b/c.rs`.
fn with_last_file(text: &str) -> Vec<String> {
    let checkout = checkout_with(&[
        ("crates/x/src/lib.rs", "mod a; mod b; pub use a::{A, run as go};"),
        ("crates/x/src/a.rs", "pub struct A(crate::b::B); pub fn run() {}"),
        ("crates/x/src/b/mod.rs", "mod c; pub struct B(c::C);"),
        ("crates/x/src/b/c.rs", &format!("pub struct C; {text}")),
    ]);
    circular_imports(checkout.path()).iter().map(|import| import.replace("crates/x/src/", "")).collect()
}

#[test]
fn a_circle_is_found_in_every_form_of_import() {
    for import in [
        "use crate::a::A;",
        "use crate::A;",
        "use crate::{a::{self, A as Other}};",
        "use crate::a::*;",
        "pub use super::super::a::A;",
        "use crate::a; fn f() { a::run() }",
        "fn f() { use crate::{go}; }",
        "fn f() { assert!(matches!(x, crate::A(_))) }",
        "mod inner { type T = Vec<super::super::super::A>; }",
    ] {
        assert_eq!(with_last_file(import), ["a.rs imports b/mod.rs", "b/c.rs imports a.rs", "b/mod.rs imports b/c.rs"], "{import}");
    }
    for import in ["use super::B;", "use super::*;"] {
        assert_eq!(with_last_file(import), ["b/c.rs imports b/mod.rs", "b/mod.rs imports b/c.rs"], "{import}");
    }
}

#[test]
fn tests_comments_and_visibilities_import_nothing() {
    for text in ["#[cfg(test)] mod tests { use crate::A; }", "/// [`crate::A`]\npub(in crate::b) fn f() {}", "use other::a::A;"] {
        assert_eq!(with_last_file(text), [""; 0], "{text}");
    }
}
