//! Reports an organisation whose lying replica was evicted, but which can still sign changes or use the data (R17, R22).

use super::finding::Finding;
use crate::ceremony::Names;
use crate::diagnosis::clients::authorised_among;
use crate::diagnosis::observer::Observer;
use pbft_message::{ClientId, Configuration};
use pbft_services::kv::AccountStatus;
use std::collections::BTreeSet;
use std::time::Duration;

/// The powers that an organisation has without a replica.
struct Powers {
    operator: bool,
    client: bool,
    account: bool,
}

/// Asks what the organisations of earlier liars can still do. `names` must follow the observer's chain.
pub async fn examine(observer: &Observer, names: &Names, time: Duration) -> Vec<Finding> {
    let current = observer.chain().head().clone();
    let liars = observer.earlier_liars(time).await;
    let mut evicted: BTreeSet<String> = liars.iter().filter_map(|liar| names.of_key(liar.key)).collect();
    // The operators have chosen to trust an organisation that runs a replica with new keys.
    evicted.retain(|name| !has_replica(name, names, &current));
    if evicted.is_empty() {
        return Vec::new();
    }
    let claims = observer.accounts(time).await;
    let mut findings = Vec::new();
    for name in evicted {
        let keys = names.keys_of(&name);
        let clients = match observer.client() {
            Some(client) => authorised_among(client, &keys, time).await.unwrap_or_default(),
            None => Vec::new(),
        };
        let has_rights = |account: &AccountStatus| account.name == name && (account.may_read || account.may_write);
        let witnesses = claims.values().filter(|accounts| accounts.iter().any(has_rights));
        let powers = Powers {
            operator: keys.iter().any(|key| current.is_operator(ClientId(*key))),
            client: !clients.is_empty(),
            account: witnesses.count() >= current.amended().weak_quorum(),
        };
        findings.extend(finding(&name, &powers));
    }
    findings
}

fn has_replica(name: &str, names: &Names, current: &Configuration) -> bool {
    names.keys_of(name).into_iter().any(|key| current.replica_with(key).is_some())
}

fn finding(name: &str, powers: &Powers) -> Option<Finding> {
    let all = [
        (powers.operator, "its operator still signs changes"),
        (powers.client, "its client is still authorised"),
        (powers.account, "its account still has rights"),
    ];
    let kept: Vec<&str> = all.into_iter().filter(|(is_kept, _)| *is_kept).map(|(_, text)| text).collect();
    if kept.is_empty() {
        return None;
    }
    let message = format!("the replica of {name} was proven to have lied and has left, but {}", kept.join(", and "));
    let action = format!("Expel the whole organisation with pbft organisation expel {name} --post");
    Some(Finding::warning("LiarKeepsPowers", None, message, action))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r22_an_evicted_liar_is_reported_with_each_power_that_it_keeps() {
        let message =
            |operator, client, account| finding("alpha", &Powers { operator, client, account }).map(|found| found.message);
        assert_eq!(message(false, false, false), None);
        assert_eq!(
            message(true, false, true).unwrap(),
            "the replica of alpha was proven to have lied and has left, but its operator still signs changes, and its account \
             still has rights"
        );
    }
}
