//! The facts that the owner of a restored home should learn, also if a later step fails.

use crate::ceremony::{InheritedRoutes, InvalidFile, join};
use pbft_text::ReadError;
use std::path::PathBuf;

/// An event during the creation of a home.
#[derive(Debug)]
pub enum Notice {
    /// The old settings are unreadable, so the new home gets those of the cluster file.
    SettingsLost(InvalidFile<ReadError>),
    /// The new settings need their owner's attention.
    Settings(join::Notice),
    /// The old settings are lost, so the new home has the routes of another.
    RoutesInherited(InheritedRoutes),
    /// The old home has been renamed to this path.
    HomeSetAside(PathBuf),
    /// The old contents of a directory that stays in place have been moved.
    ContentsSetAside {
        /// The directory.
        folder: PathBuf,
        /// The directory that holds the contents now.
        old: PathBuf,
    },
}
