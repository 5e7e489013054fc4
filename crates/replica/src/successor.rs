//! Recovery after the loss of more than f replicas: a new cluster starts in the state that the survivors prove (R22).
//!
//! [`Salvage`] computes that state for any service, and [`Salvaged::successor`] the genesis that names it. Each replica of the new
//! cluster gets the file that [`write_initial_state`] writes.

mod initial_state;
mod salvage;
mod votes;
mod witness;

pub use initial_state::{INITIAL_STATE_FILE, InitialStateError, unpack_initial_state, write_initial_state};
pub use salvage::{Loss, Salvage, Salvaged};
pub use witness::Doubt;
