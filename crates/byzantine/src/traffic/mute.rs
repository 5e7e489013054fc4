//! The `mute` strategy: receives messages but sends none.

use pbft_protocol::Outbound;

pub fn outbound() -> Outbound {
    Box::new(|_, _| Vec::new())
}
