//! Maps gRPC methods and JSON paths to their handlers.

use super::call::{Call, Connection, Shared};
use super::{browser, pages};
use crate::api::Api;
use crate::errors::gateway_error;
use crate::proto::EmptyRequest;
use crate::transport::{Body, Encoding};
use crate::watch;
use hyper::body::Incoming;
use hyper::{Method, Request, Response};
use std::sync::Arc;
use tonic::Code;

/// The prefixes of the JSON paths. Older clients use the last two.
const JSON_PREFIXES: [&str; 3] = ["/v3/", "/v3beta/", "/v3alpha/"];
const GRPC_PREFIX: &str = "/etcdserverpb.";
/// The metrics label of requests that reach no handler.
const OTHER: &str = "Other";

/// Answers an HTTP request.
pub async fn respond(request: Request<Incoming>, connection: Arc<Connection>, shared: Arc<Shared>) -> Response<Body> {
    if let Err(status) = browser::check(&request, &shared.config) {
        return Call::new(request, connection, shared).fail(OTHER, &status).await;
    }
    let uri = request.uri().clone();
    let route = match Encoding::of(request.headers()) {
        Encoding::Grpc => Some(uri.path().strip_prefix(GRPC_PREFIX).unwrap_or_default()),
        Encoding::Json => JSON_PREFIXES.iter().find_map(|prefix| uri.path().strip_prefix(prefix)),
    };
    let Some(route) = route else {
        // A page may wait for the cluster, and an unread body would hold memory until then.
        let (head, body) = request.into_parts();
        drop(body);
        return pages::respond(&head.method, &uri, &shared).await;
    };
    if request.method() != Method::POST {
        return pages::method_not_allowed("POST");
    }
    let (api, authority) = (&shared.api.for_caller(request.headers(), connection.common_name.get()), browser::authority(&request));
    let call = Call::new(request, connection, shared.clone());
    match route {
        "KV/Range" | "kv/range" => call.unary("Range", |request| api.range(request)).await,
        "KV/Put" | "kv/put" => call.unary("Put", |request| api.put(request)).await,
        "KV/DeleteRange" | "kv/deleterange" => call.unary("DeleteRange", |request| api.delete_range(request)).await,
        "KV/Txn" | "kv/txn" => call.unary("Txn", |request| api.txn(request)).await,
        "KV/Compact" | "kv/compaction" => call.unary("Compact", |request| api.compact(request)).await,
        "Watch/Watch" | "watch" => {
            let serve = |inbound, outbound| watch::serve(api.clone(), shared.hub.clone(), inbound, outbound);
            call.stream("Watch", &shared.watch_streams, serve).await
        }
        "Lease/LeaseGrant" | "lease/grant" => call.unary("LeaseGrant", |request| api.grant(request)).await,
        "Lease/LeaseRevoke" | "lease/revoke" | "kv/lease/revoke" => call.unary("LeaseRevoke", |request| api.revoke(request)).await,
        "Lease/LeaseKeepAlive" | "lease/keepalive" => {
            let serve = |inbound, outbound| api.clone().keep_alive(inbound, outbound);
            call.stream("LeaseKeepAlive", &shared.keep_alive_streams, serve).await
        }
        "Lease/LeaseTimeToLive" | "lease/timetolive" | "kv/lease/timetolive" => {
            call.unary("LeaseTimeToLive", |request| api.time_to_live(request)).await
        }
        "Lease/LeaseLeases" | "lease/leases" | "kv/lease/leases" => call.unary("LeaseLeases", |request| api.leases(request)).await,
        "Maintenance/Status" | "maintenance/status" => call.unary("Status", |request| api.status(request)).await,
        "Maintenance/Alarm" | "maintenance/alarm" => call.unary("Alarm", |request| api.alarm(request)).await,
        "Cluster/MemberList" | "cluster/member/list" => {
            let members = api.member_list(shared.config.client_urls(authority));
            call.unary("MemberList", |_: EmptyRequest| async { Ok(members) }).await
        }
        // The box keeps these rare calls from enlarging the future of every other.
        _ => Box::pin(respond_to_auth(route, call, api)).await,
    }
}

async fn respond_to_auth(route: &str, call: Call, api: &Api) -> Response<Body> {
    match route {
        "Auth/AuthStatus" | "auth/status" => call.unary("AuthStatus", |request| api.auth_status(request)).await,
        "Auth/Authenticate" | "auth/authenticate" => call.unary("Authenticate", |request| api.authenticate(request)).await,
        "Auth/AuthEnable" | "auth/enable" => call.unary("AuthEnable", |request| api.auth_enable(request)).await,
        "Auth/AuthDisable" | "auth/disable" => call.unary("AuthDisable", |request| api.auth_disable(request)).await,
        "Auth/UserAdd" | "auth/user/add" => call.unary("UserAdd", |request| api.user_add(request)).await,
        "Auth/UserGet" | "auth/user/get" => call.unary("UserGet", |request| api.user_get(request)).await,
        "Auth/UserList" | "auth/user/list" => call.unary("UserList", |request| api.user_list(request)).await,
        "Auth/UserDelete" | "auth/user/delete" => call.unary("UserDelete", |request| api.user_delete(request)).await,
        "Auth/UserChangePassword" | "auth/user/changepw" => {
            call.unary("UserChangePassword", |request| api.user_change_password(request)).await
        }
        "Auth/UserGrantRole" | "auth/user/grant" => call.unary("UserGrantRole", |request| api.user_grant_role(request)).await,
        "Auth/UserRevokeRole" | "auth/user/revoke" => call.unary("UserRevokeRole", |request| api.user_revoke_role(request)).await,
        "Auth/RoleAdd" | "auth/role/add" => call.unary("RoleAdd", |request| api.role_add(request)).await,
        "Auth/RoleGet" | "auth/role/get" => call.unary("RoleGet", |request| api.role_get(request)).await,
        "Auth/RoleList" | "auth/role/list" => call.unary("RoleList", |request| api.role_list(request)).await,
        "Auth/RoleDelete" | "auth/role/delete" => call.unary("RoleDelete", |request| api.role_delete(request)).await,
        "Auth/RoleGrantPermission" | "auth/role/grant" => {
            call.unary("RoleGrantPermission", |request| api.role_grant_permission(request)).await
        }
        "Auth/RoleRevokePermission" | "auth/role/revoke" => {
            call.unary("RoleRevokePermission", |request| api.role_revoke_permission(request)).await
        }
        _ => {
            call.fail(OTHER, &gateway_error(Code::Unimplemented, "the gateway does not implement this call: see docs/use/etcd.md"))
                .await
        }
    }
}
