//! The `vote-hider` strategy: helps batches to commit on the fast path, and then reports no votes in its view changes (R32).

use crate::support::{Context, FalseViewChanges, rewriting};
use pbft_message::ViewChange;
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let mut changes = FalseViewChanges::new(&context.signer);
    let hide = |change: &ViewChange| ViewChange { prepared: change.certificates().cloned().collect(), ..change.clone() };
    rewriting(move |_, _, message| vec![changes.replace(message, hide)])
}
