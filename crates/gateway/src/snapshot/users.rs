//! Reads the roles and users for a snapshot. etcd cannot check the gateway's password hashes, so no password opens them there.

use crate::api::Api;
use crate::database::Users;
use crate::limits::MAX_CONCURRENT_AUTH_COMMANDS;
use crate::proto::{EmptyRequest, RoleRequest, StoredRole, StoredUser, UserRequest};
use futures_util::{StreamExt, TryStreamExt, stream};
use pbft_services::kv::ROOT;
use tonic::{Code, Status};

/// The account's roles and users, if the caller may list them.
pub async fn read_users(api: &Api) -> Result<Users, Status> {
    let (roles, users) = tokio::join!(api.role_list(EmptyRequest {}), api.user_list(EmptyRequest {}));
    match roles {
        Ok(listed) => describe(api, listed.roles, users?.users).await,
        // The caller lacks the role root, or the store's version has no users.
        Err(status) if matches!(status.code(), Code::PermissionDenied | Code::FailedPrecondition) => Ok(Users::default()),
        Err(status) => Err(status),
    }
}

/// Adds a root who can set the passwords, unless there is one.
pub fn ensure_root(all: &mut Users) {
    let is_root = |user: &StoredUser| user.name == ROOT && user.roles.iter().any(|role| role == ROOT);
    if !all.users.iter().any(is_root) {
        all.users.retain(|user| user.name != ROOT);
        all.users.push(StoredUser { name: ROOT.to_owned(), roles: vec![ROOT.to_owned()] });
    }
}

async fn describe(api: &Api, roles: Vec<String>, names: Vec<String>) -> Result<Users, Status> {
    let role = |name: String| async move {
        api.role_get(RoleRequest { role: name.clone() }).await.map(|found| StoredRole { name, permissions: found.perm })
    };
    let user = |name: String| async move {
        api.user_get(UserRequest { name: name.clone() }).await.map(|found| StoredUser { name, roles: found.roles })
    };
    let roles = stream::iter(roles).map(role).buffered(MAX_CONCURRENT_AUTH_COMMANDS).try_collect().await?;
    let users = stream::iter(names).map(user).buffered(MAX_CONCURRENT_AUTH_COMMANDS).try_collect().await?;
    Ok(Users { roles, users })
}
