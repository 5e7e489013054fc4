//! The operations of a request, as the executor has understood them when it queued the request.

use super::keys::CallKey;
use pbft_message::Blob;
use pbft_message::call::{as_read_only, refusal};
use pbft_services::kv::Denial;
use pbft_services::kv::program::{GatewayAnswer, GatewayCall};
use serde::{Deserialize, Serialize};

/// The two kinds of call. A round has only one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Execute,
    Read,
}

/// An operation that is for the program.
pub(crate) struct SentCall<'a> {
    pub kind: Kind,
    pub is_from_gateway: bool,
    pub contents: GatewayCall<'a>,
}

impl<'a> SentCall<'a> {
    pub fn of(operation: &'a [u8]) -> Option<Self> {
        as_read_only(operation).map_or_else(|| Self::of_kind(Kind::Execute, operation), |rest| Self::of_kind(Kind::Read, rest))
    }

    /// Reads an operation that lacks the mark of a read.
    pub fn of_kind(kind: Kind, operation: &'a [u8]) -> Option<Self> {
        let Ok(operation) = str::from_utf8(operation) else {
            return Some(Self { kind, is_from_gateway: true, contents: GatewayCall::decode(operation)? });
        };
        Some(Self { kind, is_from_gateway: false, contents: GatewayCall { login: None, key: None, operation } })
    }

    /// The result if its login does not suffice. It is replicated, so its text never changes.
    pub fn denial(&self, denial: Denial) -> Vec<u8> {
        if self.is_from_gateway { GatewayAnswer::Denied(denial).encode() } else { refusal("the key's user does not exist") }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// It goes to the program.
    Call(QueuedCall),
    /// It repeats the idempotency key of an earlier call.
    Repeat(CallKey),
    /// It has this result, and does not run.
    Answered(Blob),
    /// It is for the store, or for the executor itself.
    Command(Blob),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct QueuedCall {
    pub kind: Kind,
    pub operation: String,
    pub user: Option<String>,
    pub source: Source,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Source {
    Client,
    /// The result becomes a [`GatewayAnswer`].
    Gateway(Option<CallKey>),
    /// The timer with this name and time.
    Timer(String, u64),
    /// The switch to another version of the service. The program sees a timer with this name.
    Upgrade(String),
}

impl Step {
    pub const fn as_call(&self) -> Option<&QueuedCall> {
        if let Self::Call(call) = self { Some(call) } else { None }
    }
}

impl QueuedCall {
    /// A call that no client has sent.
    pub const fn of_cluster(source: Source, operation: String) -> Self {
        Self { kind: Kind::Execute, operation, user: None, source }
    }

    pub fn timer(&self) -> Option<&str> {
        match &self.source {
            Source::Timer(name, _) | Source::Upgrade(name) => Some(name),
            Source::Client | Source::Gateway(_) => None,
        }
    }

    pub const fn key(&self) -> Option<CallKey> {
        if let Source::Gateway(key) = self.source { key } else { None }
    }

    /// The bytes that its answer has in addition to the result.
    pub const fn answer_overhead(&self) -> usize {
        if matches!(self.source, Source::Gateway(_)) { GatewayAnswer::OVERHEAD_BYTES } else { 0 }
    }
}
