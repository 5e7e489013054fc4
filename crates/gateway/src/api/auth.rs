//! The calls of etcd's Auth service, which concern only the gateway's account.

use super::Api;
use super::permissions::{etcd_permission, permission};
use crate::errors::{EtcdError, gateway_error, to_status, unexpected_result};
use crate::proto::{
    AuthStatusResponse, AuthenticateRequest, AuthenticateResponse, EmptyRequest, EmptyResponse, ResponseHeader, RoleAddRequest,
    RoleGetResponse, RoleGrantPermissionRequest, RoleRequest, RoleRevokePermissionRequest, RolesResponse, UserAddRequest,
    UserChangePasswordRequest, UserGrantRoleRequest, UserRequest, UserRevokeRoleRequest, UsersResponse,
};
use pbft_kv::Error;
use pbft_message::Blob;
use pbft_services::kv::{AuthCommand, AuthError, AuthResult, Login, MAX_USER_NAME_BYTES, RoleCommand, StoreError, UserCommand};
use tonic::{Code, Status};

impl Api {
    pub async fn authenticate(&self, request: AuthenticateRequest, peer: Option<&String>) -> Result<AuthenticateResponse, Status> {
        let _place = self.common.logins.enqueue()?;
        // No user has a longer name, or an empty one.
        let user = if request.name.len() > MAX_USER_NAME_BYTES { String::new() } else { request.name };
        let (hash, generation, revision) = match self.store.auth(AuthCommand::Credentials(user.clone())).await {
            Ok((AuthResult::Credentials { hash, generation }, revision)) => (hash, generation, revision),
            Ok(_) => return Err(unexpected_result()),
            Err(Error::Store(StoreError::Auth(AuthError::UserNotFound))) => Default::default(),
            // Clients that have a password carry on without one after this error.
            Err(Error::Store(StoreError::Unsupported)) => return Err(EtcdError::AuthNotEnabled.into()),
            Err(error) => return Err(to_status(error)),
        };
        let login = Login { user, generation: Some(generation) };
        let token = self.common.logins.log_in(&login, hash, request.password).await.inspect_err(|_| {
            tracing::warn!(
                event = "login_failed",
                user = login.user,
                peer,
                "a login failed: the user is unknown, or the password is wrong"
            );
        })?;
        Ok(AuthenticateResponse { header: self.header(revision), token })
    }

    pub async fn auth_status(&self, _: EmptyRequest) -> Result<AuthStatusResponse, Status> {
        let (enabled, changes, revision) = match self.store.auth(AuthCommand::Status).await {
            Ok((AuthResult::Status { is_enabled, revision: changes }, revision)) => (is_enabled, changes, revision),
            Ok(_) => return Err(unexpected_result()),
            Err(Error::Store(StoreError::Unsupported)) => (false, 0, self.store_status().await?.revision),
            Err(error) => return Err(to_status(error)),
        };
        Ok(AuthStatusResponse { header: self.header(revision), enabled, auth_revision: changes.saturating_add(1) })
    }

    pub async fn auth_enable(&self, _: EmptyRequest) -> Result<EmptyResponse, Status> {
        self.change(AuthCommand::Enable).await
    }

    pub async fn auth_disable(&self, _: EmptyRequest) -> Result<EmptyResponse, Status> {
        self.change(AuthCommand::Disable).await
    }

    pub async fn user_add(&self, request: UserAddRequest) -> Result<EmptyResponse, Status> {
        let has_password = request.options.is_none_or(|options| !options.no_password);
        let hash = if has_password { self.hash(request.password, &request.hashed_password).await? } else { Blob::default() };
        self.change(AuthCommand::User(request.name, UserCommand::Add(hash))).await
    }

    pub async fn user_change_password(&self, request: UserChangePasswordRequest) -> Result<EmptyResponse, Status> {
        let hash = self.hash(request.password, &request.hashed_password).await?;
        self.change(AuthCommand::User(request.name, UserCommand::SetPassword(hash))).await
    }

    pub async fn user_delete(&self, request: UserRequest) -> Result<EmptyResponse, Status> {
        self.change(AuthCommand::User(request.name, UserCommand::Delete)).await
    }

    pub async fn user_grant_role(&self, request: UserGrantRoleRequest) -> Result<EmptyResponse, Status> {
        self.change(AuthCommand::User(request.user, UserCommand::Grant(request.role))).await
    }

    pub async fn user_revoke_role(&self, request: UserRevokeRoleRequest) -> Result<EmptyResponse, Status> {
        self.change(AuthCommand::User(request.name, UserCommand::Revoke(request.role))).await
    }

    pub async fn user_get(&self, request: UserRequest) -> Result<RolesResponse, Status> {
        self.names(AuthCommand::User(request.name, UserCommand::Get)).await.map(|(header, roles)| RolesResponse { header, roles })
    }

    pub async fn user_list(&self, _: EmptyRequest) -> Result<UsersResponse, Status> {
        self.names(AuthCommand::Users).await.map(|(header, users)| UsersResponse { header, users })
    }

    pub async fn role_add(&self, request: RoleAddRequest) -> Result<EmptyResponse, Status> {
        self.change(AuthCommand::Role(request.name, RoleCommand::Add)).await
    }

    pub async fn role_delete(&self, request: RoleRequest) -> Result<EmptyResponse, Status> {
        self.change(AuthCommand::Role(request.role, RoleCommand::Delete)).await
    }

    pub async fn role_grant_permission(&self, request: RoleGrantPermissionRequest) -> Result<EmptyResponse, Status> {
        let granted = permission(request.perm.ok_or(EtcdError::PermissionNotGiven)?);
        self.change(AuthCommand::Role(request.name, RoleCommand::Grant(granted))).await
    }

    pub async fn role_revoke_permission(&self, request: RoleRevokePermissionRequest) -> Result<EmptyResponse, Status> {
        let revoke = RoleCommand::Revoke { key: Blob(request.key), range_end: Blob(request.range_end) };
        self.change(AuthCommand::Role(request.role, revoke)).await
    }

    pub async fn role_get(&self, request: RoleRequest) -> Result<RoleGetResponse, Status> {
        let (header, AuthResult::Permissions(all)) = self.auth(AuthCommand::Role(request.role, RoleCommand::Get)).await? else {
            return Err(unexpected_result());
        };
        Ok(RoleGetResponse { header, perm: all.into_iter().map(etcd_permission).collect() })
    }

    pub async fn role_list(&self, _: EmptyRequest) -> Result<RolesResponse, Status> {
        self.names(AuthCommand::Roles).await.map(|(header, roles)| RolesResponse { header, roles })
    }

    async fn hash(&self, password: String, given_hash: &str) -> Result<Blob, Status> {
        if !given_hash.is_empty() {
            return Err(gateway_error(
                Code::InvalidArgument,
                "other organisations could guess against a given hash: send the password",
            ));
        }
        // This needs the same role as the change, so a caller without it causes no hashing and creates no secret. The change takes no
        // place among the logins, which anyone can fill.
        self.auth(AuthCommand::Status).await?;
        self.common.logins.hash(password).await
    }

    async fn names(&self, command: AuthCommand) -> Result<(Option<ResponseHeader>, Vec<String>), Status> {
        if let (header, AuthResult::Names(names)) = self.auth(command).await? {
            Ok((header, names))
        } else {
            Err(unexpected_result())
        }
    }

    async fn change(&self, command: AuthCommand) -> Result<EmptyResponse, Status> {
        let (header, _) = self.auth(command).await?;
        self.expire_watch_starts();
        Ok(EmptyResponse { header })
    }

    async fn auth(&self, command: AuthCommand) -> Result<(Option<ResponseHeader>, AuthResult), Status> {
        let (result, revision) = self.store.auth(command).await.map_err(to_status)?;
        Ok((self.header(revision), result))
    }
}
