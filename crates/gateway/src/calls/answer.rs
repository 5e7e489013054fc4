//! Answers `POST /v1/call`.

use super::key::IdempotencyKey;
use super::once::{Claim, KeysOnDisk, answer_in};
use super::request::{AnswerBody, CallRequest};
use super::status::{call_status, denial_status, key_in_use, key_missing, key_reused, no_answer, receipt_status, result_gone};
use crate::errors::{gateway_error, unexpected_result};
use crate::identity::Identity;
use hyper::Request;
use pbft_client::{Answer, Client, Receipt};
use pbft_message::Blob;
use pbft_message::call::{BUSY, NOT_UTF8, REVISION_READ, refusal_text};
use pbft_services::kv::program::{self, GatewayAnswer, GatewayCall, INVALID_TOKEN};
use pbft_services::kv::{Login, is_store};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Code, Status};

/// The reason for refusing a call, and its remedies.
pub const NOT_AUTHENTICATED: &str = "calls need an authenticated caller, because the gateway signs them with its client's key: use a \
                                     Unix socket that other users cannot write to (--listen-client-urls unix://PATH), or a client \
                                     certificate (--trusted-ca-file)";
/// The pause before asking again for the answer to an attempt that the replicas are running.
const PENDING_PAUSE: Duration = Duration::from_millis(200);

/// The calls of all connections.
pub struct Calls {
    client: Client,
    keys: Arc<KeysOnDisk>,
}

/// The facts about a call that its headers and its connection give.
pub struct Caller {
    login: Option<Login>,
    key: Option<IdempotencyKey>,
}

/// A call whose body has been read.
struct Attempt {
    operation: Vec<u8>,
    login: Option<Login>,
    wants_receipt: bool,
}

impl Calls {
    pub fn new(client: Client, log_capacity: usize) -> Arc<Self> {
        Arc::new(Self { keys: KeysOnDisk::new(client.clone(), log_capacity), client })
    }

    /// Whether callers need no authentication, as in a test network.
    pub fn takes_anonymous_calls(&self) -> bool {
        self.client.chain().head().genesis().test_network
    }

    /// Fails if the caller is not authenticated, and must be.
    pub fn check_caller(&self, caller: Option<&Identity>) -> Result<(), Status> {
        if caller.is_none() && !self.takes_anonymous_calls() {
            return Err(gateway_error(Code::Unauthenticated, NOT_AUTHENTICATED));
        }
        Ok(())
    }

    /// Checks a call's caller, URL and headers.
    pub fn admit<B>(&self, request: &Request<B>, identity: Option<&Identity>, login: Option<Login>) -> Result<Caller, Status> {
        // A call would pass by the store's logins and seals.
        if is_store(self.client.chain().head().genesis()) {
            let message =
                "this cluster's service is the key-value store, which takes no calls: use etcd's API, such as POST /v3/kv/put";
            return Err(gateway_error(Code::Unimplemented, message));
        }
        self.check_caller(identity)?;
        if request.uri().query().is_some_and(|query| !query.is_empty()) {
            let message =
                r#"a call takes no query string: put everything in the body, as in {"operation": "balance", "read": true}"#;
            return Err(gateway_error(Code::InvalidArgument, message));
        }
        let login = match login {
            Some(login) if login.user.is_empty() => {
                let certified = identity.and_then(Identity::holder).and_then(|holder| holder.user());
                Some(Login { user: certified.cloned().unwrap_or_default(), generation: Some(INVALID_TOKEN) })
            }
            login => login,
        };
        // The replicas keep the keys of each user apart, so one with a token may retry from any connection.
        let has_token = login.as_ref().and_then(|login| login.generation).is_some_and(|generation| generation != INVALID_TOKEN);
        Ok(Caller { login, key: IdempotencyKey::of(request.headers(), identity.filter(|_| !has_token))? })
    }

    /// Runs a call, and returns the body of its response.
    pub async fn answer(&self, body: Vec<u8>, Caller { login, key }: Caller) -> Result<Vec<u8>, Status> {
        let request = CallRequest::parse(&body)?;
        // The call may wait for long, and its memory is counted once.
        drop(body);
        let is_read = request.read;
        let attempt = Attempt { wants_receipt: request.receipt, operation: request.into_operation()?, login };
        // The replicas would take other bytes for a command of the store, or for a call with another login.
        if self.serves_program() && str::from_utf8(&attempt.operation).is_err() {
            return Ok(AnswerBody::of(&Answer::Refused(NOT_UTF8.to_owned())).encode());
        }
        if is_read {
            return self.read(attempt).await.map(AnswerBody::encode);
        }
        let key = key.ok_or_else(key_missing)?;
        let deadline = Instant::now().checked_add(self.client.timeout()).ok_or_else(no_answer)?;
        let claim = timeout_at(deadline, self.keys.claim(key)).await.map_err(|_| key_in_use())?;
        self.write(claim, key, attempt, deadline).await
    }

    fn serves_program(&self) -> bool {
        self.client.chain().head().genesis().service.program
    }

    async fn read(&self, attempt: Attempt) -> Result<AnswerBody, Status> {
        let send = |operation| self.send(operation, true, attempt.wants_receipt);
        let may_have_migrated = self.client.chain().head().amended().allows_rounds();
        let mut reply = send(if may_have_migrated { attempt.with_login(None) } else { attempt.operation.clone() }).await?;
        // A program can give that refusal too, and must not get the read without its user then.
        if may_have_migrated && is_unmigrated(&reply.0) {
            reply = send(if self.has_migrated().await { attempt.with_login(None) } else { attempt.operation.clone() }).await?;
        }
        let (answer, receipt) = reply;
        if may_have_migrated
            && let Answer::Done(result) = &answer
            && let Some(GatewayAnswer::Denied(denial)) = GatewayAnswer::decode(result)
        {
            return Err(denial_status(denial));
        }
        Ok(AnswerBody::of(&answer).with_receipt(receipt.as_ref()))
    }

    /// Only a cluster that has migrated can read its revision.
    async fn has_migrated(&self) -> bool {
        let revision = self.client.operation(REVISION_READ).await;
        !revision.is_ok_and(|revision| refusal_text(&revision.result).is_some())
    }

    async fn write(&self, claim: Claim, key: IdempotencyKey, attempt: Attempt, deadline: Instant) -> Result<Vec<u8>, Status> {
        // A key from before the migration stays on disk. This gateway may not know yet that the cluster has migrated, so it always tries.
        if self.serves_program()
            && !self.keys.has(key).await?
            && let Some(body) = self.write_in_rounds(key, &attempt, deadline).await?
        {
            return Ok(body.encode());
        }
        let answered = timeout_at(deadline, Box::pin(self.keys.run_once(claim, key, attempt.operation, attempt.wants_receipt)));
        answered.await.map_err(|_| no_answer())?
    }

    /// Sends a call whose key the replicas keep. Returns `None` if the cluster has not migrated.
    async fn write_in_rounds(
        &self,
        key: IdempotencyKey,
        attempt: &Attempt,
        deadline: Instant,
    ) -> Result<Option<AnswerBody>, Status> {
        let operation = attempt.with_login(Some(program::IdempotencyKey { id: key.id, origin: key.origin }));
        loop {
            let sent = timeout(self.client.timeout(), self.send(operation.clone(), false, attempt.wants_receipt));
            // Whatever has become of this request, another with the same key finds out.
            let unknown = |status: Status| if status.code() == Code::DataLoss { no_answer() } else { status };
            let (answer, receipt) = sent.await.map_err(|_| no_answer())?.map_err(unknown)?;
            let pending = match &answer {
                Answer::Refused(_) if is_unmigrated(&answer) => return Ok(None),
                Answer::Refused(reason) => gateway_error(Code::Unavailable, format!("{reason}; repeat the call with the same key")),
                Answer::Done(result) => match GatewayAnswer::decode(result).ok_or_else(unexpected_result)? {
                    GatewayAnswer::Settled(number, result) => {
                        let body = AnswerBody::of(&Blob::from(result).into());
                        return Ok(Some(body.with("number", number).with_receipt(receipt.as_ref())));
                    }
                    GatewayAnswer::KeyInUse => key_in_use(),
                    GatewayAnswer::KeyReused => return Err(key_reused(key.origin.is_some())),
                    GatewayAnswer::ResultGone(_) => return Err(result_gone()),
                    GatewayAnswer::Denied(denial) => return Err(denial_status(denial)),
                },
            };
            let may_pass = pending.code() == Code::Aborted || answer == Answer::Refused(BUSY.to_owned());
            if !may_pass || deadline.saturating_duration_since(Instant::now()) <= PENDING_PAUSE {
                return Err(pending);
            }
            sleep(PENDING_PAUSE).await;
        }
    }

    async fn send(&self, operation: Vec<u8>, is_read: bool, wants_receipt: bool) -> Result<(Answer, Option<Receipt>), Status> {
        if !wants_receipt {
            let answer = if is_read { self.client.call_read(operation).await } else { self.client.call(operation).await };
            return Ok((answer.map_err(|error| call_status(&error))?, None));
        }
        let operation =
            if is_read { self.client.as_read(&operation).await.map_err(|error| call_status(&error))? } else { operation };
        let receipt = Box::pin(self.client.request_with_receipt(vec![operation])).await.map_err(|error| receipt_status(&error))?;
        Ok((answer_in(&receipt), Some(receipt)))
    }
}

impl Attempt {
    /// The operation for a program, whose text it must be.
    fn with_login(&self, key: Option<program::IdempotencyKey>) -> Vec<u8> {
        GatewayCall { login: self.login.clone(), key, operation: str::from_utf8(&self.operation).unwrap_or_default() }.encode()
    }
}

/// A cluster that has not migrated refuses a [`GatewayCall`] without running it.
fn is_unmigrated(answer: &Answer) -> bool {
    matches!(answer, Answer::Refused(reason) if reason == NOT_UTF8)
}
