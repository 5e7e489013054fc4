//! Builds the programs under test, because Cargo gives a test only the programs of its own package.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// A command that runs the replica daemon.
pub fn pbftd() -> Command {
    Command::new(folder().join("pbftd"))
}

/// A command that runs the command-line tool.
pub fn pbft() -> Command {
    Command::new(folder().join("pbft"))
}

/// A command that runs the etcd gateway.
pub fn pbft_gateway() -> Command {
    Command::new(folder().join("pbft-gateway"))
}

/// A command that runs a second build of the daemon. It has fail points (see `fail_point` in `pbft-storage`), and speaks the
/// next wire version, which has one more message.
pub fn pbftd_with_fail_points() -> Command {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    let folder = FOLDER.get_or_init(|| {
        // The ordinary build goes first, so that its dependencies can be reused.
        folder();
        let target = target_folder().join("fail-points");
        if !target.exists() {
            link_artifacts(&profile_folder(), &target.join(profile_folder().file_name().expect("a profile")));
        }
        let wrapper = concat!(env!("CARGO_MANIFEST_DIR"), "/with-fail-points");
        build(&target, &["--bin", "pbftd"], |cargo| cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper))
    });
    Command::new(folder.join("pbftd"))
}

/// Hard-links the compiled packages into another target folder.
fn link_artifacts(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a folder");
    let linked = Command::new("cp").arg("-al").arg(from.join("build")).arg(to).status().expect("cp runs");
    assert!(linked.success(), "{} cannot be linked to {}", from.display(), to.display());
}

/// The folder of the programs: `PBFT_BINARIES` if it is set, or else a build with the tests' profile.
fn folder() -> &'static Path {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    FOLDER.get_or_init(|| {
        let build = || build(&target_folder(), &["--bins"], |cargo| cargo);
        std::env::var_os("PBFT_BINARIES").map_or_else(build, PathBuf::from)
    })
}

/// Builds programs of the workspace in `target`, and returns their folder.
fn build(target: &Path, binaries: &[&str], with: impl FnOnce(&mut Command) -> &mut Command) -> PathBuf {
    let folder = profile_folder();
    let folder = folder.file_name().and_then(|name| name.to_str()).expect("a profile");
    let profile = if folder == "debug" { "dev" } else { folder };
    let mut cargo = Command::new(env!("CARGO"));
    // Naming a test selects the features that `cargo test --workspace` used, so that no dependency is rebuilt.
    cargo.args(["build", "--quiet", "--locked", "--workspace", "--test", "structure", "--profile", profile]);
    // The variables that Cargo sets for this test would make some build scripts run again.
    std::env::vars_os()
        .filter(|(name, _)| name.to_string_lossy().starts_with("CARGO_PKG_"))
        .for_each(|(name, _)| _ = cargo.env_remove(name));
    cargo.env_remove("CARGO_MANIFEST_DIR").env_remove("CARGO_MANIFEST_PATH");
    cargo.args(binaries).arg("--target-dir").arg(target).current_dir(env!("CARGO_MANIFEST_DIR"));
    assert!(with(&mut cargo).status().expect("cargo runs").success(), "the programs do not build");
    target.join(folder)
}

/// target/PROFILE, derived from this test's path, target/PROFILE/build/PACKAGE/HASH/out/NAME-HASH.
fn profile_folder() -> PathBuf {
    let test = std::env::current_exe().expect("the test's own path");
    test.ancestors().nth(5).expect("a target folder").to_owned()
}

fn target_folder() -> PathBuf {
    profile_folder().parent().expect("a target folder").to_owned()
}
