//! Finds the crates of a source tree, and the layer of each.

use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The layers, from the lowest to the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    Engine,
    Store,
    Operate,
    Programs,
    Testing,
}

const FOLDERS: [(&str, Layer); 5] = [
    ("engine", Layer::Engine),
    ("store", Layer::Store),
    ("operate", Layer::Operate),
    ("tools", Layer::Programs),
    ("testing", Layer::Testing),
];

/// A library or a program.
pub struct Target {
    pub package: String,
    pub layer: Layer,
    /// Its `lib.rs` or `main.rs`.
    pub root: PathBuf,
}

/// The top folder of this checkout.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// The libraries and programs in the layers' folders. A program is never below the layer of programs.
pub fn targets(checkout: &Path) -> Vec<Target> {
    let mut targets = Vec::new();
    for (folder, layer) in FOLDERS {
        for entry in std::fs::read_dir(checkout.join("crates").join(folder)).into_iter().flatten() {
            let folder = entry.unwrap().path();
            let Ok(manifest) = std::fs::read_to_string(folder.join("Cargo.toml")) else { continue };
            let manifest: toml::Table = manifest.parse().unwrap();
            let package = manifest["package"]["name"].as_str().unwrap();
            for (file, layer) in [("src/lib.rs", layer), ("src/main.rs", layer.max(Layer::Programs))] {
                if folder.join(file).exists() {
                    targets.push(Target { package: package.to_owned(), layer, root: folder.join(file) });
                }
            }
        }
    }
    targets.sort_by(|one, other| one.root.cmp(&other.root));
    targets
}

/// The name of a file in a message.
pub fn file_name(checkout: &Path, file: &Path) -> String {
    file.strip_prefix(checkout.join("crates")).unwrap().display().to_string()
}

/// Writes a small checkout from paths such as `engine/node/src/lib.rs` and their contents.
pub fn checkout_with(files: &[(&str, &str)]) -> TempDir {
    let checkout = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let file = checkout.path().join("crates").join(path);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
        let (folder, _) = path.split_once("/src/").unwrap();
        let (_, name) = folder.split_once('/').unwrap();
        let manifest = checkout.path().join("crates").join(folder).join("Cargo.toml");
        std::fs::write(manifest, format!("package.name = 'pbft-{name}'")).unwrap();
    }
    checkout
}
