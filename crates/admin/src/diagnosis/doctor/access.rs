//! Finds accounts that may do too much, whose clients are refused (R28), or that shorten the history (R35).

use super::finding::{Finding, Severity};
use super::observation::Observation;
use super::quota::{CRITICAL_PERCENT, WARNING_PERCENT};
use pbft_services::kv::{
    ACCESS_STORE_VERSION, AccountId, AccountStatus, DEFAULT_ACCOUNT, Exposure, RECENT_HISTORY_MICROS, STRICT_POLICY_STORE_VERSION,
    ZONES_STORE_VERSION,
};

/// Reports what follows from the answers of f + 1 replicas, so that no liar can invent a finding or put words into one.
pub fn find(observed: &Observation) -> Vec<Finding> {
    let lists = observed.accounts.values().filter(|accounts| accounts.len() <= AccountId::MAX.into());
    let claims: Vec<Vec<Finding>> = lists.map(|accounts| of_accounts(observed, accounts)).collect();
    if claims.len() < observed.genesis.weak_quorum() {
        let is_open = observed.supported(&observed.unrestricted_accounts).is_some_and(|count| count > 0);
        return exposed(observed, "an account", Exposure::WritesAll, DEFAULT_ACCOUNT).filter(|_| is_open).into_iter().collect();
    }
    let mut findings = Vec::new();
    for finding in claims.iter().flatten() {
        if !findings.contains(finding)
            && claims.iter().filter(|claim| claim.contains(finding)).count() >= observed.genesis.weak_quorum()
        {
            findings.push(finding.clone());
        }
    }
    findings
}

fn of_accounts(observed: &Observation, accounts: &[AccountStatus]) -> Vec<Finding> {
    let mut findings = Vec::from_iter(without_rights(observed, accounts));
    for account @ AccountStatus { name, exposure, .. } in accounts {
        findings.extend(exposure.and_then(|exposure| exposed(observed, &format!("the account {name}"), exposure, name)));
        findings.extend(filling(account));
        findings.extend(discarding(observed, account));
        findings.extend(without_zones(account));
    }
    findings
}

/// This is only a note, because a cluster whose clients trust each other is healthy.
fn exposed(observed: &Observation, subject: &str, exposure: Exposure, name: &str) -> Option<Finding> {
    let message = format!("{subject} {exposure}, so one stolen client key endangers everyone's data");
    let first = match observed.store_version {
        ..ACCESS_STORE_VERSION => "Accounts need pbft change version --service-version 7 first. ",
        ACCESS_STORE_VERSION..STRICT_POLICY_STORE_VERSION => {
            "Run pbft change version --service-version 7, so that gateways keep their passwords. "
        }
        _ => "",
    };
    let action =
        format!("{first}Give each organisation its own ranges with pbft account create, then run pbft account revoke {name} --all");
    let note = Finding { severity: Severity::Ok, ..Finding::warning("UnrestrictedClient", None, message, action) };
    (!observed.genesis.test_network).then_some(note)
}

fn without_rights(observed: &Observation, accounts: &[AccountStatus]) -> Option<Finding> {
    // A program's clients need no right for their calls.
    if observed.genesis.service.program {
        return None;
    }
    let has_rights = |account: &AccountStatus| account.may_read || account.may_write;
    let message = if accounts.iter().any(has_rights) {
        let own = accounts.iter().find(|account| account.is_own && observed.uses_data && !has_rights(account))?;
        format!("this client's account, {}, has no rights, so its reads and writes are refused", own.name)
    } else {
        "no account has any right, so all reads and writes are refused".to_owned()
    };
    Some(Finding::warning("NoRights", None, message, "Have the operators sign rights, with pbft account create or grant"))
}

fn filling(AccountStatus { name, used_percent, .. }: &AccountStatus) -> Option<Finding> {
    let (code, percent) = match *used_percent {
        ..WARNING_PERCENT => return None,
        WARNING_PERCENT..CRITICAL_PERCENT => ("AccountFills", WARNING_PERCENT),
        CRITICAL_PERCENT.. => ("AccountFull", CRITICAL_PERCENT),
    };
    let message = format!("the account {name} uses at least {percent}% of its quota or its leases, and is refused beyond them");
    let remedy = if name == DEFAULT_ACCOUNT {
        "lower the other accounts' limits, or run pbft change quota"
    } else {
        "run pbft account quota"
    };
    Some(Finding::warning(code, None, message, format!("See pbft account list. Delete keys, or {remedy}")))
}

fn discarding(observed: &Observation, AccountStatus { name, last_discard, .. }: &AccountStatus) -> Option<Finding> {
    if observed.own_clock.saturating_sub(*last_discard) >= RECENT_HISTORY_MICROS {
        return None;
    }
    let message = format!("the writes of the account {name} make the store discard history that is less than 10 minutes old");
    let action = if observed.store_version < ZONES_STORE_VERSION {
        "Run pbft change version --service-version 7, which keeps more history, and keeps it by range"
    } else {
        "Lists and watches of the ranges that it writes may end early. Write less there, or raise the budget with pbft change quota"
    };
    Some(Finding::warning("HistoryDiscarded", None, message, action))
}

fn without_zones(AccountStatus { name, lacks_zones, .. }: &AccountStatus) -> Option<Finding> {
    let message =
        format!("the store has no room for more zones, so a range of the account {name} shares its history with other keys");
    let action = "Let new ranges begin and end where earlier ones do";
    lacks_zones.then(|| Finding::warning("HistoryShared", None, message, action))
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{codes, healthy};
    use super::*;
    use pbft_message::ReplicaId;
    use std::sync::Arc;

    #[test]
    fn r28_only_a_production_cluster_with_an_unrestricted_account_is_noted() {
        let found = |test_network, claims: [u64; 3]| {
            let mut observed = Observation { unrestricted_accounts: (0..).map(ReplicaId).zip(claims).collect(), ..healthy() };
            Arc::make_mut(&mut observed.genesis).test_network = test_network;
            find(&observed)
        };
        assert_eq!(codes(&found(false, [0, 1, 1])), [("UnrestrictedClient", None)]);
        assert_eq!([found(false, [0, 0, 1]), found(true, [1; 3])], [[], []]);
    }
}
