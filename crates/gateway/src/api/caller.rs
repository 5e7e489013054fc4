//! Chooses the store for a caller: its user, and whether it may read sealed values (R28, R38).

use super::Api;
use crate::errors::gateway_error;
use crate::identity::Identity;
use crate::tls::Holder;
use hyper::HeaderMap;
use pbft_kv::{Place, Store};
use pbft_services::kv::Login;
use std::sync::{Arc, Mutex};
use tonic::{Code, Status};

impl Api {
    /// The calls of whoever reaches the port. Their values are sealed, but none is opened for them.
    pub fn for_anonymous_callers(&self) -> Self {
        self.with_store(self.store.withholding_values())
    }

    /// The user that a request's headers or its connection's certificate name.
    pub fn login_of(&self, headers: &HeaderMap, identity: Option<&Identity>) -> Option<Login> {
        self.common.logins.identify(headers, identity.and_then(Identity::holder).and_then(Holder::user))
    }

    /// The calls of a user. `of_connection` serves a caller that has no valid login.
    pub fn for_caller(&self, of_connection: &Arc<Self>, login: Option<Login>) -> Arc<Self> {
        let Some(login) = login else { return of_connection.clone() };
        // A bad token names no user. The replicas ignore it while authentication is disabled.
        let store = if login.user.is_empty() { &of_connection.store } else { &self.store };
        Arc::new(self.with_store(store.with_login(login)))
    }

    /// The calls of one connection, whose costly commands take turns with those of the others.
    pub fn with_place(&self, place: &Place) -> Self {
        self.with_store(self.store.with_place(place))
    }

    /// Fails if the caller could reach sealed values by giving itself a login.
    pub fn check_may_change_users(&self) -> Result<(), Status> {
        if self.store.withholds_values() && self.store.holds_secrets() {
            let message = "this gateway holds the secret of a sealed range, so only authenticated callers may change users and roles: \
                           connect through a Unix socket that other users cannot write to, present a client certificate, or log in";
            return Err(gateway_error(Code::PermissionDenied, message));
        }
        Ok(())
    }

    fn with_store(&self, store: Store) -> Self {
        Self { store, common: self.common.clone(), last_watch_start: Mutex::default() }
    }
}
