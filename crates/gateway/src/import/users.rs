//! Copies etcd's roles and users to the importing client's account. etcd's password hashes cannot be used here, so the users have none.

use super::outcome::{ImportError, Summary};
use crate::api::permission;
use crate::limits::MAX_CONCURRENT_AUTH_COMMANDS;
use crate::proto::{StoredRole, StoredUser};
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_kv::{Error, Store};
use pbft_message::Blob;
use pbft_services::kv::{AuthCommand, AuthError, AuthResult, ROOT, RoleCommand, StoreError, UserCommand};

/// The roles and users of a source.
#[derive(Clone, Default)]
pub struct Users {
    pub roles: Vec<StoredRole>,
    pub users: Vec<StoredUser>,
}

/// Whether the keys may have needed a login at the source, and need none in the store. A source hides its users only if it asks for logins.
pub async fn drops_logins(listed: Option<&Users>, store: &Store) -> bool {
    if listed.is_some_and(|all| all.users.is_empty()) {
        return false;
    }
    let status = store.auth(AuthCommand::Status).await;
    !matches!(status, Ok((AuthResult::Status { is_enabled: true, .. }, _)))
}

/// A role or user that exists already is left alone, unless `overwrite` allows adding etcd's grants to it.
pub async fn copy(listed: Option<Users>, store: &Store, overwrite: bool, summary: &mut Summary) -> Result<(), ImportError> {
    let is_empty = |all: &Users| all.roles.is_empty() && all.users.is_empty();
    let Some(Users { roles, users }) = listed.filter(|all| store.has_access_control() || is_empty(all)) else {
        summary.skipped_users = true;
        return Ok(());
    };
    // A user's roles must exist first.
    summary.roles = add_all(store, roles.into_iter().map(role_commands).collect(), overwrite, summary).await?;
    summary.users = add_all(store, users.into_iter().map(user_commands).collect(), overwrite, summary).await?;
    Ok(())
}

/// The commands that create a role or a user.
struct Creation {
    add: AuthCommand,
    grants: Vec<AuthCommand>,
}

fn role_commands(StoredRole { name, mut permissions }: StoredRole) -> Creation {
    if name == ROOT {
        // Later versions of etcd report a permission for root that is not stored.
        permissions.clear();
    }
    let grants =
        permissions.into_iter().map(|granted| AuthCommand::Role(name.clone(), RoleCommand::Grant(permission(granted)))).collect();
    Creation { add: AuthCommand::Role(name, RoleCommand::Add), grants }
}

fn user_commands(StoredUser { name, roles }: StoredUser) -> Creation {
    let grants = roles.into_iter().map(|role| AuthCommand::User(name.clone(), UserCommand::Grant(role))).collect();
    Creation { add: AuthCommand::User(name, UserCommand::Add(Blob::default())), grants }
}

/// Returns the number of those that were created or extended.
async fn add_all(store: &Store, all: Vec<Creation>, overwrite: bool, summary: &mut Summary) -> Result<u64, Error> {
    let mut results = stream::iter(all).map(|creation| add(store, creation, overwrite)).buffered(MAX_CONCURRENT_AUTH_COMMANDS);
    let mut copied = 0_u64;
    while let Some(existed) = results.try_next().await? {
        copied = copied.saturating_add((overwrite || !existed).into());
        summary.extended_grants = summary.extended_grants.saturating_add((overwrite && existed).into());
    }
    Ok(copied)
}

/// Returns whether the role or user existed already.
async fn add(store: &Store, creation: Creation, overwrite: bool) -> Result<bool, Error> {
    let existed = match store.auth(creation.add).await {
        Err(Error::Store(StoreError::Auth(AuthError::RoleExists | AuthError::UserExists))) => true,
        added => added.map(|_| false)?,
    };
    if overwrite || !existed {
        for grant in creation.grants {
            store.auth(grant).await?;
        }
    }
    Ok(existed)
}
