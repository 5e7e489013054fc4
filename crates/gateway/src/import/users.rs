//! Copies etcd's roles and users to the importing client's account. etcd's password hashes cannot be used here, so the users have none.

use super::outcome::{ImportError, Summary};
use crate::api::permission;
use crate::proto::{StoredRole, StoredUser};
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
    let mut extended: u64 = 0;
    let mut add = async |command: AuthCommand| match store.auth(command).await {
        Err(Error::Store(StoreError::Auth(AuthError::RoleExists | AuthError::UserExists))) => {
            extended = extended.saturating_add(overwrite.into());
            Ok(overwrite)
        }
        added => added.map(|_| true),
    };
    for StoredRole { name: role, permissions } in roles {
        if add(AuthCommand::Role(role.clone(), RoleCommand::Add)).await? {
            // Later versions of etcd report a permission for root that is not stored.
            for granted in permissions.into_iter().filter(|_| role != ROOT) {
                store.auth(AuthCommand::Role(role.clone(), RoleCommand::Grant(permission(granted)))).await?;
            }
            summary.roles = summary.roles.saturating_add(1);
        }
    }
    for StoredUser { name: user, roles } in users {
        if add(AuthCommand::User(user.clone(), UserCommand::Add(Blob::default()))).await? {
            for role in roles {
                store.auth(AuthCommand::User(user.clone(), UserCommand::Grant(role))).await?;
            }
            summary.users = summary.users.saturating_add(1);
        }
    }
    summary.extended_grants = extended;
    Ok(())
}
