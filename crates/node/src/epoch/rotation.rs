//! Notices a rotation of the replica's keys that took effect while it was cut off.
//!
//! The others then refuse its old transport key, so neither the hand-off nor their confirmations of it can reach it in the usual way.

use super::join::{Admission, PATIENCE, Search, find_admission_within};
use crate::setup::home::Home;
use crate::setup::membership::was_admitted;
use crate::shared::epoch_state::EpochState;
use pbft_crypto::PublicKey;
use pbft_message::Chain;
use pbft_network::{Class, Endpoint};
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Each unanswered search gets twice the time of the last, up to this, because a proxy or a name server may be slow.
const MAX_PATIENCE: Duration = Duration::from_secs(300);

/// Completes with a chain that admits the home's next keys. It asks with those keys only while the replica lacks a quorum of
/// connections, because each attempt before the change counts as a refusal at its peers.
pub async fn missed_rotation(home: &Home, epoch: &EpochState, endpoint: &Endpoint) -> Chain {
    let mut patience = PATIENCE;
    loop {
        sleep(CHECK_INTERVAL).await;
        let roster = epoch.roster();
        let is_cut_off = endpoint.connected(Class::Replica).len().saturating_add(1) < roster.members().quorum();
        if is_cut_off
            && let Ok(Some([signing, transport])) = home.next_keys()
            && let Some(search) = search_for(epoch, signing.public())
        {
            match find_admission_within(home, roster.chain.clone(), [&signing, &transport], search, patience).await {
                // If the replica has retired meanwhile, it needs the stricter search.
                Ok(Admission::Admitted(chain)) if search_for(epoch, signing.public()) == Some(search) => return chain,
                Ok(Admission::Unanswered(_)) => patience = patience.saturating_mul(2).min(MAX_PATIENCE),
                _ => {}
            }
        }
    }
}

/// The search to make with the next keys, or `None` if a change has removed the replica without admitting them.
fn search_for(epoch: &EpochState, next_signing_key: PublicKey) -> Option<Search> {
    match epoch.retired_by() {
        None => Some(Search::Probe),
        // This replica may be the only correct one with the hand-off, and needs its old keys to pass that on. It therefore keeps
        // them until a weak quorum has the hand-off.
        Some(chain) if was_admitted(&chain, next_signing_key) => Some(Search::Confirm),
        Some(_) => None,
    }
}
