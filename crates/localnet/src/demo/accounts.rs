//! Act 7: two organisations get accounts. Neither can delete the other's data, and their registry changes only if both agree.

use super::context::Context;
use super::progress::STALL_LIMIT;
use super::sealing;
use pbft_client::command::client_home::load_client_home;
use pbft_kv::{Error, Secret, Store};
use pbft_message::{Approval, ClientEntry, ReplicaId};
use pbft_os::command::failure::Failure;
use pbft_services::kv::{
    AccountEdit, Action, Command, DEFAULT_ACCOUNT, Denial, Guard, Interval, JointState, KeyRange, PolicyEdit, Put, Right,
    StoreError, Transaction,
};

const NAMES: [&str; 2] = ["alpha", "beta"];
const PRIVATE_KEY: &str = "alpha/orders";
const SHARED_KEY: &str = "registry/price";

pub async fn act(context: &mut Context) -> Result<(), Failure> {
    context.narrator.heading("Act 7: organisations that do not trust each other");
    let (alpha, beta) = (Store::new(context.client(0)?.clone()), Store::new(context.client(1)?.clone()));
    let operator = load_client_home(&context.cluster.home(ReplicaId(0)).with_file_name("operator"))?;
    alpha.client().refresh_chain(STALL_LIMIT).await;
    let secret = Secret::generate().map_err(Failure::io)?;
    let change = alpha.draft_policy(&policy(&context.cluster.genesis.clients, &secret)).await.map_err(Failure::io)?;
    let approval = Approval::sign(&change.digest(), &operator.config.signing_key);
    alpha.change_policy(change, vec![approval]).await.map_err(Failure::io)?;
    context.narrator.print("  the operator gives alpha and beta a range each, a registry that needs both, and a sealed range");
    context.check("foreign_delete_refused", foreign_delete(&alpha, &beta).await.map_err(Failure::io)?, None)?;
    context.check("joint_write_needs_approval", joint_write(&alpha, &beta).await.map_err(Failure::io)?, None)?;
    context.check("sealed_value_hidden", sealing::sealed_value(&alpha, &beta, secret).await.map_err(Failure::io)?, None)
}

fn policy(clients: &[ClientEntry], secret: &Secret) -> Vec<PolicyEdit> {
    let registry = Interval::prefix("registry/");
    let mut edits = vec![PolicyEdit::Account(DEFAULT_ACCOUNT.to_owned(), AccountEdit::RevokeAll)];
    for (name, keys) in NAMES.into_iter().zip(clients.iter().cloned()) {
        let basics =
            [AccountEdit::Create, AccountEdit::AddKey { keys, user: None }, AccountEdit::Quota(1 << 20), AccountEdit::Leases(10)];
        let ranges = [Interval::prefix(format!("{name}/")), registry.clone(), Interval::prefix(sealing::PREFIX)];
        let grants =
            ranges.iter().flat_map(|keys| [Right::Read, Right::Write].map(|right| AccountEdit::Grant(right, keys.clone())));
        edits.extend(basics.into_iter().chain(grants).map(|edit| PolicyEdit::Account(name.to_owned(), edit)));
    }
    edits.push(PolicyEdit::Guard(Guard { keys: registry, accounts: NAMES.map(str::to_owned).into(), threshold: 2 }));
    edits.push(sealing::edit(secret));
    edits
}

async fn exists(store: &Store, key: &str) -> Result<bool, Error> {
    Ok(store.get(key).await?.is_some())
}

async fn foreign_delete(alpha: &Store, beta: &Store) -> Result<Result<String, String>, Error> {
    alpha.put(PRIVATE_KEY, "17").await?;
    let deleted = beta.execute(&Command::Action(Action::Delete { keys: KeyRange::prefix("alpha/"), previous: false })).await;
    Ok(match (deleted, exists(alpha, PRIVATE_KEY).await?) {
        (Err(Error::Store(StoreError::Denied(Denial::Account))), true) => {
            Ok("beta, with valid keys, tried to delete alpha's data: the replicas refused, and the data is still there".to_owned())
        }
        (Ok(_), _) => Err("beta's deletion of alpha's data was accepted".to_owned()),
        (Err(error), true) => Err(format!("beta's deletion of alpha's data failed for another reason: {error}")),
        (Err(error), false) => Err(format!("alpha's data is gone, although beta's deletion failed: {error}")),
    })
}

async fn joint_write(alpha: &Store, beta: &Store) -> Result<Result<String, String>, Error> {
    let put = Put::new(SHARED_KEY, "42");
    let direct = alpha.execute(&put.clone().into()).await;
    let proposed = alpha.propose(Transaction { success: vec![Action::Put(put)], ..Transaction::default() }, 60).await?;
    if direct.is_ok() || exists(beta, SHARED_KEY).await? {
        return Ok(Err("alpha changed the registry alone".to_owned()));
    }
    let state = beta.approve(proposed.id, proposed.digest).await?.state;
    let versions = beta.history(SHARED_KEY, u64::MAX).await?.versions;
    let approvers: Vec<String> =
        versions.into_iter().filter_map(|version| version.author).flat_map(|author| author.approvers).collect();
    Ok(match state {
        JointState::Ran { succeeded: true } if approvers == NAMES => {
            Ok("alpha's write to the registry waited for beta's signature, then ran once; the key's history names both".to_owned())
        }
        JointState::Ran { succeeded: true } => Err(format!("the key's history names these approvers: {}", approvers.join(", "))),
        _ => Err("alpha's write to the registry did not succeed after beta's approval".to_owned()),
    })
}
