//! Finds the addresses and routes in `config.toml` that have no effect in the newest epoch.

use pbft_message::{Address, Amendment, Chain};
use pbft_network::Routes;

/// Describes each route that is for no member. `configured` is the list `replicas`.
pub fn unused_routes(routes: &Routes, configured: &[String], chain: &Chain) -> Vec<String> {
    let addresses = chain.head().addresses().iter().filter_map(|address| address.for_replicas(configured).cloned());
    routes.unused(&addresses.collect::<Vec<String>>())
}

/// Describes each entry of `replicas` that a change has overruled, because its owner may have edited it to follow a move.
pub fn overruled_addresses(routes: &Routes, configured: &[String], chain: &Chain) -> Vec<String> {
    let mut warnings = Vec::new();
    for (id, (founder, address)) in founders_by_seat(chain).into_iter().zip(chain.head().addresses()).enumerate() {
        if let Address::Announced { replicas: announced, .. } = address
            && let Some(entry) = founder.and_then(|founder| configured.get(founder))
            && entry != announced
            && !routes.names(announced)
        {
            warnings.push(format!(
                "{entry:?} in replicas has no effect, because a change gave replica {id} the address {announced:?}. If it has moved \
                 since, add [[routes]] with member = {announced:?} and to = {entry:?}; if not, write {announced:?} there"
            ));
        }
    }
    warnings
}

/// For each current replica, the position in the genesis of the one whose seat it has.
fn founders_by_seat(chain: &Chain) -> Vec<Option<usize>> {
    let mut seats: Vec<Option<usize>> = (0..chain.head().genesis().replica_count()).map(Some).collect();
    for amendment in chain.hand_offs().iter().flat_map(|hand_off| hand_off.change.change.amendment.parts()) {
        match amendment {
            Amendment::AddReplica { .. } => seats.push(None),
            Amendment::RemoveReplica { replica } => _ = seats.remove(replica.0 as usize),
            _ => {}
        }
    }
    seats
}
