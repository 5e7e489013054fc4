//! Outgoing connections. Replicas, clients and gateways all dial in this way.
//!
//! | File | Job |
//! |---|---|
//! | `schedule` | Decides when to dial, which address, from which port and for how long. It has no sockets and no clock. |
//! | `race` | Runs the lookups and attempts that the schedule asks for, until one connects. |
//! | `attempt` | Makes one lookup or one attempt. |
//! | `silence` | Notices that nothing arrives on a connection any more. |
//! | `dialler` | Keeps one peer connected: it races while there is no connection, or only a silent one. |

mod attempt;
mod dialler;
mod race;
mod schedule;
mod silence;

pub use dialler::Dial;
pub(crate) use dialler::Dialler;
