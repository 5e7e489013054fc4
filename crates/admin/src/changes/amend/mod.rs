//! Builds an amendment from what an operator asks for, and recognises one that was made already (R22).

pub mod id_prefix;
pub mod operators;
pub mod organisation;
pub mod repeat;
pub mod settings;
pub mod target;
mod threshold;
