//! Gives a replica that has lost its disk a new home, and builds the change that admits it (R16).

mod error;
mod mounted;
mod new_home;
mod notice;

pub use error::RestoreError;
pub use new_home::NewHome;
pub use notice::Notice;
