//! Answers `GET /v1/calls` with a program's calls as server-sent events.
//!
//! Followers share the feed of all watchers, which has what the gateway's account may read. The gateway narrows that for each user.

use super::status::{denial_status, read_status};
use crate::api::{Api, outlast_outage};
use crate::errors::gateway_error;
use crate::transport::Outbound;
use crate::watch::{Hub, KeyWatch, Obstacle};
use hyper::Request;
use pbft_kv::Error;
use pbft_services::kv::program::{Audience, Origin, event_key};
use pbft_services::kv::{AccountId, AuthCommand, Event, Interval, KeyRange, KeySet, Login, SettledCall, StoreError};
use percent_encoding::percent_decode_str;
use serde_json::json;
use std::convert::Infallible;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// A quiet stream gets its position at this interval, so that proxies keep it open and a reconnection starts from a recent number.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const MAX_TOPIC_BYTES: usize = 4096;

/// The calls that a follower asks for.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct FeedQuery {
    /// `None` starts with the next call.
    after: Option<u64>,
    topic: Option<String>,
}

impl FeedQuery {
    pub fn of<B>(request: &Request<B>) -> Result<Self, Status> {
        let invalid = |problem: &str| gateway_error(Code::InvalidArgument, problem);
        let mut query = Self::default();
        for parameter in request.uri().query().unwrap_or_default().split('&').filter(|parameter| !parameter.is_empty()) {
            match parameter.split_once('=') {
                Some(("after", number)) if query.after.is_none() => {
                    query.after = Some(number.parse().map_err(|_| invalid("after must be the number of a call"))?);
                }
                Some(("topic", topic)) if query.topic.is_none() => {
                    let topic = percent_decode_str(&topic.replace('+', " ")).decode_utf8().map(String::from).ok();
                    let topic = topic.filter(|topic| (1..=MAX_TOPIC_BYTES).contains(&topic.len()));
                    query.topic =
                        Some(topic.ok_or_else(|| invalid(&format!("topic must be UTF-8 of 1 to {MAX_TOPIC_BYTES} bytes")))?);
                }
                _ => return Err(invalid("the feed takes only the parameters after and topic, each at most once")),
            }
        }
        // A client that reconnects repeats its first URL, so the header takes precedence.
        if let Some(id) = request.headers().get("last-event-id").filter(|id| !id.is_empty()) {
            let number = id.to_str().ok().and_then(|id| id.parse().ok());
            query.after = Some(number.ok_or_else(|| invalid("Last-Event-ID must be the number of a call"))?);
        }
        Ok(query)
    }
}

/// A user that has fewer rights than its account.
struct Restricted {
    account: AccountId,
    name: String,
    readable: KeySet,
}

/// One follower.
pub struct CallStream {
    api: Arc<Api>,
    hub: Arc<Hub>,
    login: Option<Login>,
    topic: Option<String>,
    watch: KeyWatch,
    restricted: Option<Restricted>,
}

impl CallStream {
    /// Checks the caller's rights and the start. Fails with [`Code::OutOfRange`] if the start has left the history.
    pub async fn open(api: Arc<Api>, hub: Arc<Hub>, login: Option<Login>, query: FeedQuery) -> Result<Self, Status> {
        let rights = api.store().rights().await.map_err(read_status)?;
        let [_, readable] = rights.readable.map_err(denial_status)?;
        let status = api.store_status().await?;
        let number = query.after.unwrap_or(status.revision);
        if number > status.revision {
            return Err(gateway_error(
                Code::InvalidArgument,
                format!("there is no call {number}: the last is {}", status.revision),
            ));
        }
        if number < status.compacted {
            return Err(gone());
        }
        let (keys, restricted) = match &query.topic {
            Some(topic) if readable.contains(topic.as_bytes()) => ((&KeyRange::key(event_key(topic))).into(), None),
            Some(_) => {
                return Err(gateway_error(Code::PermissionDenied, "a topic needs the right to read the key of the same name"));
            }
            None => (Interval::prefix(""), restriction(&api, login.as_ref(), readable).await?),
        };
        let watch = KeyWatch::checked(&hub, keys, number, status.revision, rights.version);
        Ok(Self { api, hub, login, topic: query.topic, watch, restricted })
    }

    /// Sends calls until the client goes. A failure becomes the last event.
    pub async fn serve(self, outbound: Outbound) -> Result<(), Status> {
        let Err(status) = self.follow(&outbound).await;
        let kind = if status.code() == Code::OutOfRange { "gone" } else { "error" };
        let data = json!({ "code": status.code() as i32, "message": status.message() });
        outbound.send_bytes(format!("event: {kind}\ndata: {data}\n\n").into_bytes()).await
    }

    async fn follow(mut self, outbound: &Outbound) -> Result<Infallible, Status> {
        let mut text = Vec::new();
        loop {
            if text.is_empty() {
                let _ = write!(text, "id: {}\n\n", self.watch.seen_through());
            }
            outbound.send_bytes(std::mem::take(&mut text)).await?;
            // A stalled stream holds no events.
            outbound.ready().await?;
            match timeout(PROGRESS_INTERVAL, self.watch.next_events()).await {
                Ok(Ok(events)) => self.write_calls(&events, &mut text),
                Ok(Err(Obstacle::Compacted { .. })) => return Err(gone()),
                Ok(Err(Obstacle::Failed(status))) => return Err(status),
                Ok(Err(Obstacle::RightsChanged | Obstacle::Fetching)) => self = self.reopen().await?,
                Err(_) => {}
            }
        }
    }

    async fn reopen(&mut self) -> Result<Self, Status> {
        let number = self.watch.seen_through();
        let query = || FeedQuery { after: Some(number), topic: self.topic.clone() };
        outlast_outage(|| Self::open(self.api.clone(), self.hub.clone(), self.login.clone(), query())).await
    }

    fn write_calls(&self, events: &[Event], text: &mut Vec<u8>) {
        for revision in events.chunk_by(|one, next| one.revision == next.revision) {
            let mut visible = revision.iter().filter(|event| self.may_read(&event.key)).peekable();
            if let Some(number) = visible.peek().map(|first| first.revision) {
                // Neither a vector nor these fields can fail.
                let _ = write!(text, "id: {number}\ndata: ");
                let _ = serde_json::to_writer(&mut *text, &SettledCall::of(number, visible));
                text.extend_from_slice(b"\n\n");
            }
        }
    }

    fn may_read(&self, key: &[u8]) -> bool {
        let Some(Restricted { account, name, readable }) = &self.restricted else { return true };
        let reader = Origin { account: *account, client: self.api.store().client().id(), user: Some(name) };
        match Audience::of(key) {
            Audience::ReadersOf(key) => readable.contains(key),
            Audience::ReadersOfAll(caller) => caller.is_some_and(|caller| reader.owns(&caller)),
        }
    }
}

/// The rights of a caller that may not see all that its account may.
async fn restriction(api: &Api, login: Option<&Login>, readable: KeySet) -> Result<Option<Restricted>, Status> {
    let Some(login) = login.filter(|_| !readable.covers(&Interval::prefix(""))) else { return Ok(None) };
    // Only a caller with all of the account's rights may ask this.
    match api.store().auth(AuthCommand::Status).await {
        Ok(_) => return Ok(None),
        Err(Error::Store(StoreError::Denied(_))) => {}
        Err(error) => return Err(read_status(error)),
    }
    let client = api.store().client().id();
    let accounts = api.store().policy().await.map_err(read_status)?.policy.accounts;
    let own = (0..=AccountId::MAX).zip(accounts).find(|(_, account)| account.keys.iter().any(|key| key.client == client));
    Ok(Some(Restricted { account: own.map_or(0, |(id, _)| id), name: login.user.clone(), readable }))
}

fn gone() -> Status {
    gateway_error(
        Code::OutOfRange,
        "the next call has left the history: read GET /v1/state, and follow from the number in its first line",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(uri: &str, last_id: &str) -> Option<FeedQuery> {
        FeedQuery::of(&Request::get(uri).header("Last-Event-ID", last_id).body(()).unwrap()).ok()
    }

    #[test]
    fn the_header_replaces_the_start_and_mistakes_are_refused() {
        let expected = |after| Some(FeedQuery { after: Some(after), topic: Some("a/ä b".to_owned()) });
        assert_eq!(query("/?topic=a%2F%C3%A4+b&after=3", ""), expected(3));
        assert_eq!(query("/?topic=a/%C3%A4%20b&after=3", "9"), expected(9));
        for uri in ["/?after=-1", "/?after=1&after=2", "/?topic=", "/?topic=%ff", "/?topic=a&topic=b", "/?topics=a"] {
            assert_eq!(query(uri, ""), None, "{uri}");
        }
        assert_eq!(query("/", "x"), None);
    }
}
