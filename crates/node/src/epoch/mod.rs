//! The daemon's part in changes of membership: joining, reconnecting in each epoch, and leaving (R22).

pub mod admission;
pub mod join;
pub mod leave;
pub mod peers;
pub mod rotation;
