//! Finds the addresses and routes in `config.toml` that have no effect in the newest epoch.

use crate::setup::home::Home;
use pbft_message::{Address, Chain};
use pbft_network::Routes;

/// Describes each route that is for no member. `configured` is the list `replicas`.
pub fn unused_routes(routes: &Routes, configured: &[String], chain: &Chain) -> Vec<String> {
    let addresses = chain.head().addresses().iter().filter_map(|address| address.for_replicas(configured).cloned());
    routes.unused(&addresses.collect::<Vec<String>>())
}

/// Warns if `replicas` lists this replica at its `listen` address, but a change has announced another. Its owner may have edited both
/// to follow a move. Other overruled entries get no warning, because they may still hold the address of a replaced member.
pub fn overruled_address(routes: &Routes, home: &Home, chain: &Chain) -> Option<String> {
    let id = chain.head().replica_with(home.signing_key.public())?;
    let Address::Announced { replicas: announced, .. } = chain.head().addresses().get(id.0 as usize)? else { return None };
    let entry = home.config.listen.to_string();
    if !home.config.replicas.contains(&entry) || entry == *announced || routes.names(announced) {
        return None;
    }
    Some(format!(
        "{entry:?} in replicas has no effect, because a change gave replica {id} the address {announced:?}. If it has moved \
         since, add [[routes]] with member = {announced:?} and to = {entry:?}; if not, write {announced:?} there"
    ))
}
