//! Finds the crates of a source tree.

use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The top folder of this checkout.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// The `lib.rs` and `main.rs` of each crate in `crates/` and `tests/`.
pub fn crate_roots(checkout: &Path) -> Vec<PathBuf> {
    let mut roots = Vec::new();
    for folder in ["crates", "tests"] {
        for entry in std::fs::read_dir(checkout.join(folder)).into_iter().flatten() {
            let package = entry.unwrap().path();
            roots.extend(["src/lib.rs", "src/main.rs", "src/bin/pbft-sim/main.rs"].map(|file| package.join(file)));
        }
    }
    roots.retain(|file| file.exists());
    roots
}

/// The name of a file in a message.
pub fn file_name(checkout: &Path, file: &Path) -> String {
    file.strip_prefix(checkout).unwrap().display().to_string()
}

/// Writes a small checkout from paths such as `crates/node/src/lib.rs` and their contents.
pub fn checkout_with(files: &[(&str, &str)]) -> TempDir {
    let checkout = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let file = checkout.path().join(path);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
    }
    checkout
}
