//! Passes each request to the handler of its method.

use super::authority::reachable_at;
use super::call::{Call, Connection, Shared};
use super::listener::Site;
use super::{browser, health, pages};
use crate::api::Api;
use crate::calls::{CallStream, FeedQuery, send_state};
use crate::errors::gateway_error;
use crate::identity::Identity;
use crate::locks::Locks;
use crate::methods::{self, AUTH, CALLS, CLUSTER, ELECTION, HEALTH, KV, Kind, LEASE, LOCK, MAINTENANCE, OTHER, WATCH};
use crate::proto::EmptyRequest;
use crate::transport::{Body, Encoding};
use crate::{snapshot, watch};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use pbft_services::kv::Login;
use std::sync::Arc;
use tonic::{Code, Status};

/// Answers an HTTP request.
pub async fn respond(
    request: Request<Incoming>,
    site: Arc<Site>,
    connection: Arc<Connection>,
    shared: Arc<Shared>,
) -> Response<Body> {
    if let Err(status) = browser::check(&request, &site.url, &shared.config) {
        return Call::new(&OTHER, request, connection, shared).fail(&status).await;
    }
    let method = match Encoding::of(request.headers()) {
        Encoding::Grpc => Some(methods::at_grpc_path(request.uri().path()).unwrap_or(&OTHER)),
        Encoding::Json => methods::at_json_path(request.uri().path()),
    };
    let Some(method) = method.filter(|_| site.serves_calls) else {
        // A page may wait for the cluster, and an unread body would hold memory until then.
        let (head, body) = request.into_parts();
        drop(body);
        return Box::pin(pages::respond(&head.method, &head.uri, &shared)).await;
    };
    let verb = if method.service == CALLS && method.kind == Kind::ServerStream { "GET" } else { "POST" };
    if request.method() != verb {
        return pages::method_not_allowed(verb);
    }
    let identity = connection.identity.get();
    let login = shared.api.login_of(request.headers(), identity);
    if method.service == CALLS {
        return Box::pin(respond_to_calls(method, request, login, connection, shared)).await;
    }
    if method.service != HEALTH
        && let Err(status) = check_store(shared.as_ref(), identity)
    {
        return Call::new(method, request, connection, shared).fail(&status).await;
    }
    let mut api = shared.api_for(identity, login);
    api.store().record_call(&connection.place);
    // Only these calls do bulk work. The others share one place, which saves a copy of the store.
    if matches!((method.service, method.name), (KV, "Txn" | "DeleteRange" | "Compact") | (LEASE, "LeaseRevoke")) {
        api = Arc::new(api.with_place(&connection.place));
    }
    let api = &api;
    let authority = browser::authority(&request);
    let call = Call::new(method, request, connection.clone(), shared.clone());
    match (method.service, method.name) {
        (AUTH, "Authenticate") => call.unary(|request| api.authenticate(request, connection.peer.get())).await,
        (KV, "Range") => call.unary_encoded(|request, encoding| api.range(request, encoding, &shared.response_budget)).await,
        (KV, "RangeStream") => call.stream(|inbound, outbound| api.clone().range_stream(inbound, outbound)).await,
        (KV, "Put") => call.unary(|request| api.put(request)).await,
        (KV, "DeleteRange") => call.unary(|request| api.delete_range(request)).await,
        (KV, "Txn") => call.unary(|request| api.txn(request, shared.config.max_txn_operations)).await,
        (KV, "Compact") => call.unary(|request| api.compact(request)).await,
        (WATCH, _) => {
            let interval = shared.config.progress_interval;
            call.stream(|inbound, outbound| watch::serve(api.clone(), shared.hub.clone(), interval, inbound, outbound)).await
        }
        (LEASE, "LeaseGrant") => call.unary(|request| api.grant(request)).await,
        (LEASE, "LeaseRevoke") => call.unary(|request| api.revoke(request)).await,
        (LEASE, "LeaseKeepAlive") => call.stream(|inbound, outbound| api.clone().keep_alive(inbound, outbound)).await,
        (LEASE, "LeaseTimeToLive") => call.unary(|request| api.time_to_live(request)).await,
        (LEASE, "LeaseLeases") => call.unary(|request| api.leases(request)).await,
        (CLUSTER, "MemberList") => {
            let address = reachable_at(authority, connection.local_address.get());
            let members = api.member_list(shared.config.member_urls(&site.url, address));
            call.unary(|_: EmptyRequest| async { Ok(members) }).await
        }
        (HEALTH, "Check") => call.unary(health::check).await,
        (HEALTH, "Watch") => call.stream(health::watch).await,
        // The boxes keep these rare calls from enlarging the future of every other.
        (MAINTENANCE, name) => Box::pin(respond_to_maintenance(name, call, api)).await,
        (LOCK | ELECTION, name) => Box::pin(respond_to_contender(name, call, Locks::new(api.clone(), shared.hub.clone()))).await,
        (AUTH, name) => Box::pin(respond_to_auth(name, call, api)).await,
        _ => unimplemented(call).await,
    }
}

async fn respond_to_calls(
    method: &'static methods::Method,
    request: Request<Incoming>,
    login: Option<Login>,
    connection: Arc<Connection>,
    shared: Arc<Shared>,
) -> Response<Body> {
    let identity = connection.identity.get();
    if method.kind == Kind::Write {
        let admission = shared.calls.admit(&request, identity, login);
        let call = Call::new(method, request, connection, shared.clone());
        return match admission {
            Ok(caller) => call.with_whole_body(|body| shared.calls.answer(body, caller)).await,
            Err(status) => call.fail(&status).await,
        };
    }
    let access = check_program(&shared, identity);
    let query = FeedQuery::of(&request);
    let has_query = request.uri().query().is_some();
    let api = shared.api_for(identity, login.clone());
    let call = Call::new(method, request, connection, shared.clone());
    if let Err(status) = access {
        return call.fail(&status).await;
    }
    let opened = match (method.name, query) {
        ("State", _) if has_query => Err(gateway_error(Code::InvalidArgument, "the state takes no query string")),
        ("State", _) => return call.text_stream("application/jsonl", |outbound| send_state(api, outbound)).await,
        (_, Err(status)) => Err(status),
        (_, Ok(query)) => CallStream::open(api, shared.hub.clone(), login, query).await,
    };
    match opened {
        Ok(stream) => call.text_stream("text/event-stream", |outbound| stream.serve(outbound)).await,
        Err(status) => {
            let mut response = call.fail(&status).await;
            if status.code() == Code::OutOfRange {
                *response.status_mut() = StatusCode::GONE;
            }
            response
        }
    }
}

fn check_program(shared: &Shared, caller: Option<&Identity>) -> Result<(), Status> {
    if !shared.api.is_program() {
        return Err(gateway_error(Code::Unimplemented, "only a service program has a feed of calls and a state of JSON lines"));
    }
    shared.calls.check_caller(caller)
}

async fn respond_to_maintenance(name: &str, call: Call, api: &Arc<Api>) -> Response<Body> {
    match name {
        "Status" => call.unary(|request| api.status(request)).await,
        "Alarm" => call.unary(|request| api.alarm(request)).await,
        "Defragment" => call.unary(|request| api.defragment(request)).await,
        "Hash" => call.unary(|request| api.hash_store(request)).await,
        "HashKV" => call.unary(|request| api.hash_keys(request)).await,
        "MoveLeader" => call.unary(|request| api.move_leader(request)).await,
        "Snapshot" => call.stream(|inbound, outbound| snapshot::serve(api.clone(), inbound, outbound)).await,
        _ => unimplemented(call).await,
    }
}

async fn respond_to_contender(name: &str, call: Call, locks: Locks) -> Response<Body> {
    match name {
        "Lock" => call.unary(|request| locks.lock(request)).await,
        "Unlock" => call.unary(|request| locks.unlock(request)).await,
        "Campaign" => call.unary(|request| locks.campaign(request)).await,
        "Proclaim" => call.unary(|request| locks.proclaim(request)).await,
        "Leader" => call.unary(|request| locks.leader(request)).await,
        "Resign" => call.unary(|request| locks.resign(request)).await,
        "Observe" => call.stream(|inbound, outbound| locks.observe(inbound, outbound)).await,
        _ => unimplemented(call).await,
    }
}

async fn respond_to_auth(name: &str, call: Call, api: &Api) -> Response<Body> {
    if !matches!(name, "AuthStatus" | "UserGet" | "UserList" | "RoleGet" | "RoleList")
        && let Err(status) = api.check_may_change_users()
    {
        return call.fail(&status).await;
    }
    match name {
        "AuthStatus" => call.unary(|request| api.auth_status(request)).await,
        "AuthEnable" => call.unary(|request| api.auth_enable(request)).await,
        "AuthDisable" => call.unary(|request| api.auth_disable(request)).await,
        "UserAdd" => call.unary(|request| api.user_add(request)).await,
        "UserGet" => call.unary(|request| api.user_get(request)).await,
        "UserList" => call.unary(|request| api.user_list(request)).await,
        "UserDelete" => call.unary(|request| api.user_delete(request)).await,
        "UserChangePassword" => call.unary(|request| api.user_change_password(request)).await,
        "UserGrantRole" => call.unary(|request| api.user_grant_role(request)).await,
        "UserRevokeRole" => call.unary(|request| api.user_revoke_role(request)).await,
        "RoleAdd" => call.unary(|request| api.role_add(request)).await,
        "RoleGet" => call.unary(|request| api.role_get(request)).await,
        "RoleList" => call.unary(|request| api.role_list(request)).await,
        "RoleDelete" => call.unary(|request| api.role_delete(request)).await,
        "RoleGrantPermission" => call.unary(|request| api.role_grant_permission(request)).await,
        "RoleRevokePermission" => call.unary(|request| api.role_revoke_permission(request)).await,
        _ => unimplemented(call).await,
    }
}

async fn unimplemented(call: Call) -> Response<Body> {
    call.fail(&gateway_error(Code::Unimplemented, "the gateway does not implement this call: see docs/use/etcd.md")).await
}

/// Fails unless this caller may use etcd's API. A program's state is as private as its calls.
fn check_store(shared: &Shared, caller: Option<&Identity>) -> Result<(), Status> {
    if shared.api.is_store() {
        Ok(())
    } else if shared.api.is_program() {
        shared.calls.check_caller(caller)
    } else {
        Err(gateway_error(Code::Unimplemented, "this cluster's service is not the key-value store: use POST /v1/call"))
    }
}
