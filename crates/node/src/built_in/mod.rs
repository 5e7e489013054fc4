//! Internal to the PBFT programs: creates the service of a genesis, which is built in or a program.

mod choice;
mod error;
mod home;
mod table;

pub use choice::{Choice, choice_help, choose};
pub use error::ServiceError;
pub use home::{service, service_for_replay, try_program};
pub use table::{BuiltIn, Constructor, SERVICES, UnknownService, constructor, listed_names, names};
