//! The identity that a connection has proved. Sealed values and a service's calls need one.

use crate::tls::Holder;

/// An authenticated caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// The ID of a user who has connected to a Unix socket that keeps other users out.
    LocalUser(u32),
    Certificate(Holder),
}

impl Identity {
    pub const fn holder(&self) -> Option<&Holder> {
        match self {
            Self::LocalUser(_) => None,
            Self::Certificate(holder) => Some(holder),
        }
    }
}
