//! Copies etcd's roles and users to the importing client's account. Passwords cannot be read from etcd, so the users have none.

use super::outcome::{ImportError, Summary};
use super::source::Source;
use crate::api::permission;
use pbft_kv::{Error, Store};
use pbft_message::Blob;
use pbft_services::kv::{AuthCommand, AuthError, ROOT, RoleCommand, StoreError, UserCommand};

/// A role or user that exists already is left alone, unless `overwrite` allows adding etcd's grants to it.
pub async fn copy(source: &Source, store: &Store, overwrite: bool, summary: &mut Summary) -> Result<(), ImportError> {
    let names = source.roles_and_users().await?;
    let Some([roles, users]) = names.filter(|names| store.has_access_control() || names.iter().all(Vec::is_empty)) else {
        summary.skipped_users = true;
        return Ok(());
    };
    let add = async |command: AuthCommand| match store.auth(command).await {
        Err(Error::Store(StoreError::Auth(AuthError::RoleExists | AuthError::UserExists))) => Ok(overwrite),
        added => added.map(|_| true),
    };
    for role in roles {
        if add(AuthCommand::Role(role.clone(), RoleCommand::Add)).await? {
            // Later versions of etcd report a permission for root that is not stored.
            for granted in source.permissions_of(&role).await?.into_iter().filter(|_| role != ROOT) {
                store.auth(AuthCommand::Role(role.clone(), RoleCommand::Grant(permission(granted)))).await?;
            }
            summary.roles = summary.roles.saturating_add(1);
        }
    }
    for user in users {
        if add(AuthCommand::User(user.clone(), UserCommand::Add(Blob::default()))).await? {
            for role in source.roles_of(&user).await? {
                store.auth(AuthCommand::User(user.clone(), UserCommand::Grant(role))).await?;
            }
            summary.users = summary.users.saturating_add(1);
        }
    }
    Ok(())
}
