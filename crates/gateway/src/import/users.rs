//! Copies etcd's roles and users to the importing client's account. etcd's password hashes cannot be used here, so the users have none.

use super::outcome::{ImportError, Summary};
use crate::api::permission;
use crate::database::Users;
use crate::limits::MAX_CONCURRENT_AUTH_COMMANDS;
use crate::proto::{StoredRole, StoredUser};
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_kv::{Error, Store};
use pbft_message::Blob;
use pbft_services::kv::{AuthCommand, AuthError, AuthResult, Permission, ROOT, RoleCommand, StoreError, UserCommand};

/// The names of the source's roles and users that the store has too, with other grants.
pub async fn differing_namesakes(listed: Option<&Users>, store: &Store) -> Result<Vec<String>, Error> {
    let Some(Users { roles, users }) = listed.filter(|_| store.has_access_control()).cloned() else { return Ok(Vec::new()) };
    let all: Vec<Creation> = roles.into_iter().map(role_commands).chain(users.into_iter().map(user_commands)).collect();
    let compared = stream::iter(all).map(|creation| name_if_differing(store, creation)).buffered(MAX_CONCURRENT_AUTH_COMMANDS);
    let names: Vec<Option<String>> = compared.try_collect().await?;
    Ok(names.into_iter().flatten().collect())
}

async fn name_if_differing(store: &Store, Creation { name, get, grants, .. }: Creation) -> Result<Option<String>, Error> {
    let present: Vec<AuthCommand> = match store.auth(get).await {
        Ok((AuthResult::Names(roles), _)) => roles.into_iter().map(|role| grant_role(&name, role)).collect(),
        Ok((AuthResult::Permissions(all), _)) => all.into_iter().map(|granted| grant_permission(&name, granted)).collect(),
        Ok(_) => return Err(Error::UnexpectedResult),
        Err(Error::Store(StoreError::Auth(AuthError::RoleNotFound | AuthError::UserNotFound))) => return Ok(None),
        Err(error) => return Err(error),
    };
    let is_same = present.iter().all(|grant| grants.contains(grant)) && grants.iter().all(|grant| present.contains(grant));
    Ok((!is_same).then_some(name))
}

/// Creates the roles and users. Those that exist already gain etcd's grants.
pub async fn copy(listed: Option<Users>, store: &Store, summary: &mut Summary) -> Result<(), ImportError> {
    let is_empty = |all: &Users| all.roles.is_empty() && all.users.is_empty();
    let Some(Users { roles, users }) = listed.filter(|all| store.has_access_control() || is_empty(all)) else {
        summary.skipped_users = true;
        return Ok(());
    };
    summary.roles = roles.len() as u64;
    summary.users = users.len() as u64;
    // A user's roles must exist first.
    add_all(store, roles.into_iter().map(role_commands).collect()).await?;
    Ok(add_all(store, users.into_iter().map(user_commands).collect()).await?)
}

/// The commands that read and create a role or a user.
struct Creation {
    name: String,
    get: AuthCommand,
    add: AuthCommand,
    grants: Vec<AuthCommand>,
}

fn role_commands(StoredRole { name, mut permissions }: StoredRole) -> Creation {
    if name == ROOT {
        // Later versions of etcd report a permission for root that is not stored.
        permissions.clear();
    }
    let grants = permissions.into_iter().map(|granted| grant_permission(&name, permission(granted))).collect();
    let [get, add] = [RoleCommand::Get, RoleCommand::Add].map(|command| AuthCommand::Role(name.clone(), command));
    Creation { name, get, add, grants }
}

fn user_commands(StoredUser { name, roles }: StoredUser) -> Creation {
    let grants = roles.into_iter().map(|role| grant_role(&name, role)).collect();
    let [get, add] = [UserCommand::Get, UserCommand::Add(Blob::default())].map(|command| AuthCommand::User(name.clone(), command));
    Creation { name, get, add, grants }
}

fn grant_permission(role: &str, granted: Permission) -> AuthCommand {
    AuthCommand::Role(role.to_owned(), RoleCommand::Grant(granted))
}

fn grant_role(user: &str, role: String) -> AuthCommand {
    AuthCommand::User(user.to_owned(), UserCommand::Grant(role))
}

async fn add_all(store: &Store, all: Vec<Creation>) -> Result<(), Error> {
    stream::iter(all).map(|creation| add(store, creation)).buffered(MAX_CONCURRENT_AUTH_COMMANDS).try_collect().await
}

async fn add(store: &Store, creation: Creation) -> Result<(), Error> {
    match store.auth(creation.add).await {
        Ok(_) | Err(Error::Store(StoreError::Auth(AuthError::RoleExists | AuthError::UserExists))) => {}
        Err(error) => return Err(error),
    }
    for grant in creation.grants {
        store.auth(grant).await?;
    }
    Ok(())
}
