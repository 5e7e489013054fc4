//! Notices a rotation of the replica's keys that took effect while it was cut off.
//!
//! The others then refuse its old transport key, so the hand-off cannot reach it in the usual way.

use super::join::{Admission, find_admission};
use crate::setup::home::Home;
use crate::shared::Shared;
use pbft_message::Chain;
use pbft_network::{Class, Endpoint};
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Completes with a chain that admits the home's next keys. It asks with those keys only while the replica lacks a quorum of
/// connections, because each attempt before the change counts as a refusal at its peers.
pub async fn missed_rotation(home: &Home, shared: &Shared, endpoint: &Endpoint) -> Chain {
    loop {
        sleep(CHECK_INTERVAL).await;
        let roster = shared.roster();
        let is_cut_off = endpoint.connected(Class::Replica).len().saturating_add(1) < roster.members().quorum();
        if is_cut_off
            && shared.retirement.borrow().is_none()
            && let Ok(Some(keys)) = home.next_keys()
            && let Ok(Admission::Admitted(chain)) = find_admission(home, roster.chain.clone(), keys.each_ref(), false).await
        {
            return chain;
        }
    }
}
