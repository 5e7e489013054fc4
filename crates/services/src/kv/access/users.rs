//! The users and roles of one account.

use super::key_set::{Interval, KeySet};
use super::policy::{AccountId, MAX_USER_NAME_BYTES, Right};
use crate::kv::refusal::Refusal;
use crate::kv::{AuthCommand, AuthError, AuthResult, Permission, ROOT, RangeEnd, RoleCommand, StoreError, UserCommand};
use pbft_message::{Blob, codec};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A check of a permission searches each of the user's roles.
const MAX_ROLES_PER_USER: usize = 32;
const MAX_BYTES: usize = 256 << 10;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kv) struct Users {
    pub is_enabled: bool,
    /// The number of changes so far.
    pub revision: u64,
    /// The encoded size, which sets the price of a command.
    pub bytes: usize,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Role>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct User {
    hash: Blob,
    pub generation: u64,
    pub roles: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Permission>")]
struct Role {
    permissions: Vec<Permission>,
    #[serde(skip)]
    read: KeySet,
    #[serde(skip)]
    write: KeySet,
}

impl From<Vec<Permission>> for Role {
    fn from(mut permissions: Vec<Permission>) -> Self {
        permissions.sort_by(|one, other| one.key.cmp(&other.key));
        let keys = |allows: fn(&&Permission) -> bool| permissions.iter().filter(allows).map(interval_of).collect();
        Self { read: keys(|permission| permission.read), write: keys(|permission| permission.write), permissions }
    }
}

impl Role {
    /// The permissions other than the one for this range.
    fn without(&self, key: &Blob, range_end: &Blob) -> Vec<Permission> {
        self.permissions.iter().filter(|other| (&other.key, &other.range_end) != (key, range_end)).cloned().collect()
    }
}

fn interval_of(permission: &Permission) -> Interval {
    let end = match *permission.range_end {
        [] => RangeEnd::Start,
        [0] => RangeEnd::Last,
        _ => RangeEnd::Before(permission.range_end.clone()),
    };
    Interval::new(&permission.key, &end)
}

fn require(condition: bool, error: AuthError) -> Result<(), AuthError> {
    if condition { Ok(()) } else { Err(error) }
}

impl Users {
    pub(super) fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// The keys for which a role has a right.
    pub(super) fn keys_of(&self, role: &str, right: Right) -> Option<&KeySet> {
        self.roles.get(role).map(|role| if right == Right::Read { &role.read } else { &role.write })
    }

    /// The result of a command. For a change, that is [`AuthResult::Done`].
    pub fn answer(&self, command: &AuthCommand) -> Result<AuthResult, AuthError> {
        let user = |name: &str| self.user(name).ok_or(AuthError::UserNotFound);
        Ok(match command {
            AuthCommand::Status => AuthResult::Status { is_enabled: self.is_enabled, revision: self.revision },
            AuthCommand::Users => AuthResult::Names(self.users.keys().cloned().collect()),
            AuthCommand::Roles => AuthResult::Names(self.roles.keys().cloned().collect()),
            AuthCommand::User(name, UserCommand::Get) => AuthResult::Names(user(name)?.roles.iter().cloned().collect()),
            AuthCommand::Role(name, RoleCommand::Get) => {
                let role = self.roles.get(name).ok_or(AuthError::RoleNotFound)?;
                AuthResult::Permissions(role.permissions.clone())
            }
            AuthCommand::Credentials(name) => {
                require(self.is_enabled, AuthError::NotEnabled)?;
                user(name).map(|user| AuthResult::Credentials { hash: user.hash.clone(), generation: user.generation })?
            }
            _ => AuthResult::Done,
        })
    }

    /// The users of `account` after a change.
    pub fn changed(&self, command: &AuthCommand, account: AccountId) -> Result<Self, StoreError> {
        let mut next = Self { revision: self.revision.saturating_add(1), ..self.clone() };
        let generation = next.generation(account);
        match command {
            AuthCommand::Enable => {
                require(self.user(ROOT).ok_or(AuthError::NoRootUser)?.roles.contains(ROOT), AuthError::NoRootRole)?;
                next.is_enabled = true;
            }
            AuthCommand::Disable => {
                next.is_enabled = false;
                next.users.values_mut().for_each(|user| user.generation = generation);
            }
            AuthCommand::User(name, command) => {
                Refusal::UserNameLength.check(name.len(), MAX_USER_NAME_BYTES)?;
                next.change_user(name, command, generation)?;
                Refusal::UserRoles.check(next.user(name).map_or(0, |user| user.roles.len()), MAX_ROLES_PER_USER)?;
            }
            AuthCommand::Role(name, command) => {
                Refusal::RoleNameLength.check(name.len(), MAX_USER_NAME_BYTES)?;
                next.change_role(name, command)?;
            }
            _ => {}
        }
        next.bytes = codec::encoded_size(&next);
        Refusal::UsersSize.check(next.bytes, MAX_BYTES)?;
        Ok(next)
    }

    /// With the account in it, a token is useless in any other, even if their gateways share a secret.
    fn generation(&self, account: AccountId) -> u64 {
        self.revision << AccountId::BITS | u64::from(account)
    }

    /// The same users and passwords for another account. Everyone must log in again there.
    pub(super) fn copied_to(&self, account: AccountId) -> Self {
        let mut copy = self.clone();
        copy.users.values_mut().for_each(|user| user.generation = self.generation(account));
        copy
    }

    fn change_user(&mut self, name: &str, command: &UserCommand, generation: u64) -> Result<(), AuthError> {
        let (is_needed, user) = (self.is_enabled && name == ROOT, self.users.get_mut(name).ok_or(AuthError::UserNotFound));
        match command {
            UserCommand::Add(hash) => {
                require(!name.is_empty(), AuthError::EmptyUser)?;
                require(user.is_err(), AuthError::UserExists)?;
                self.users.insert(name.to_owned(), User { hash: hash.clone(), generation, roles: BTreeSet::new() });
            }
            UserCommand::Get => {}
            UserCommand::Delete => {
                require(!is_needed, AuthError::RootIsNeeded)?;
                self.users.remove(name).ok_or(AuthError::UserNotFound)?;
            }
            UserCommand::SetPassword(hash) => {
                let user = user?;
                (user.hash, user.generation) = (hash.clone(), generation);
            }
            UserCommand::Grant(role) => {
                user?.roles.insert(role.clone());
                require(role == ROOT || self.roles.contains_key(role), AuthError::RoleNotFound)?;
            }
            UserCommand::Revoke(role) => {
                require(!(is_needed && role == ROOT), AuthError::RootIsNeeded)?;
                require(user?.roles.remove(role), AuthError::RoleNotGranted)?;
            }
        }
        Ok(())
    }

    fn change_role(&mut self, name: &str, command: &RoleCommand) -> Result<(), AuthError> {
        let role = self.roles.get_mut(name).ok_or(AuthError::RoleNotFound);
        match command {
            RoleCommand::Add => {
                require(!name.is_empty(), AuthError::EmptyRole)?;
                require(role.is_err(), AuthError::RoleExists)?;
                self.roles.insert(name.to_owned(), Role::default());
            }
            RoleCommand::Get => {}
            RoleCommand::Delete => {
                require(!(self.is_enabled && name == ROOT), AuthError::RootIsNeeded)?;
                self.roles.remove(name).ok_or(AuthError::RoleNotFound)?;
                self.users.values_mut().for_each(|user| _ = user.roles.remove(name));
            }
            RoleCommand::Grant(permission) => {
                let has_keys = !permission.key.is_empty() && !interval_of(permission).is_empty();
                require(has_keys && (permission.read || permission.write), AuthError::EmptyPermission)?;
                let role = role?;
                let mut permissions = role.without(&permission.key, &permission.range_end);
                permissions.push(permission.clone());
                *role = permissions.into();
            }
            RoleCommand::Revoke { key, range_end } => {
                let role = role?;
                let rest = role.without(key, range_end);
                require(rest.len() < role.permissions.len(), AuthError::PermissionNotGranted)?;
                *role = rest.into();
            }
        }
        Ok(())
    }
}
