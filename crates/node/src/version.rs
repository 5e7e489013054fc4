//! The version that the daemon reports.

/// The version of this build. A build with fail points has a suffix, so that it is not mistaken for a release.
pub const VERSION: &str =
    if cfg!(pbft_fail_points) { concat!(env!("CARGO_PKG_VERSION"), "+fail-points") } else { env!("CARGO_PKG_VERSION") };
