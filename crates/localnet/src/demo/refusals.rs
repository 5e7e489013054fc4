//! Act 4: forged, unauthorised, replayed and outdated requests have no effect.

use super::context::Context;
use super::progress::{Progress, STALL_LIMIT};
use crate::Keys;
use pbft_client::command::signing_key::random_key;
use pbft_client::{Accepted, Client, ClientError};
use pbft_crypto::SecretKey;
use pbft_message::{Authenticator, Blobs, ClientId, Request, Signed, Timestamp, sign_request};
use pbft_os::command::failure::Failure;
use pbft_services::kv::{Command, Put};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub async fn act(context: &mut Context) -> Result<(), Failure> {
    context.narrator.heading("Act 4: forged, unauthorised, replayed and outdated requests");
    context.narrator.step("sending invalid requests");
    forged_signature(context).await?;
    unknown_client(context).await?;
    unpinned_key(context).await?;
    replay(context).await?;
    old_timestamp(context).await
}

/// Sends a request in a client's name, signed with a different key.
async fn forged_signature(context: &mut Context) -> Result<(), Failure> {
    let victim = context.client(0)?.id();
    let forger = random_key()?;
    let request = context.signed(victim, now(), &Put::new("forged", "value").into(), &forger);
    let description = "a request in a client's name, signed with another key";
    expect_refusal(context, "forged_signature_refused", description, "BadSignature", async |client| {
        client.resend_raw(request.clone()).await
    })
    .await
}

/// Sends a correctly signed request from an unauthorised key, over an authorised client's connection.
async fn unknown_client(context: &mut Context) -> Result<(), Failure> {
    let outsider = random_key()?;
    let request = context.signed(ClientId(outsider.public()), now(), &Put::new("foreign", "value").into(), &outsider);
    let description = "a request from an unauthorised key, over a client's connection";
    expect_refusal(context, "unknown_client_refused", description, "UnknownClient", async |client| {
        client.resend_raw(request.clone()).await
    })
    .await
}

/// Sends a new request with a timestamp below the client's window. The replicas cannot tell whether they have already executed
/// it, so they refuse it (R8).
async fn old_timestamp(context: &mut Context) -> Result<(), Failure> {
    let window = context.cluster.genesis.parameters.requests_in_flight;
    let id = context.client(0)?.id();
    let timestamps = || context.history.answers().into_iter().filter(|answer| answer.client == id).map(|answer| answer.timestamp);
    while timestamps().count() <= window {
        context.writer(0)?.send_next().await?;
    }
    let first = timestamps().min().unwrap_or(Timestamp(u64::MAX));
    let old = Timestamp(first.0.saturating_sub(1));
    let description = "a request with an outdated timestamp";
    let command = Command::from(Put::new("outdated", "value")).encode();
    expect_refusal(context, "old_timestamp_refused", description, "TooOld", async |client| {
        client.retry(old, vec![command.clone()]).await
    })
    .await
}

/// Calls `send` with the first client, and checks that it fails with the `expected` error and leaves the revision unchanged.
async fn expect_refusal(
    context: &mut Context,
    check: &'static str,
    description: &str,
    expected: &str,
    send: impl AsyncFnOnce(&Client) -> Result<Accepted, ClientError>,
) -> Result<(), Failure> {
    let before = context.writer(0)?.revision().await?;
    let started = Instant::now();
    let answer = send(context.client(0)?).await;
    let time = started.elapsed();
    let after = context.writer(0)?.revision().await?;
    let outcome = match answer {
        Err(error) if error.name() == expected && before == after => Ok(format!("{description}: {expected}")),
        Err(error) => {
            Err(format!("{description}: {} instead of {expected}; revision {before} before, {after} after", error.name()))
        }
        Ok(accepted) => Err(format!("{description}: accepted at {} instead of {expected}", accepted.sequence)),
    };
    context.check(check, outcome, Some(time))
}

/// Connects with a client's signing key but an unknown transport key. Every replica must refuse the handshake.
async fn unpinned_key(context: &mut Context) -> Result<(), Failure> {
    let signing = context.cluster.client_keys(0).map_err(Failure::configuration)?.signing;
    let outsider = context.cluster.connect(Keys { signing, transport: random_key()? }, STALL_LIMIT).map_err(Failure::io)?;
    let started = Instant::now();
    let replicas = context.cluster.replicas().count();
    let description = "a client with an unknown transport key";
    let mut progress = Progress::new(started);
    let outcome = loop {
        match outsider.wait_for_quorum(Duration::from_millis(100)).await {
            Err(ClientError::NoQuorum { connected: 0, refused, .. }) if refused >= replicas => {
                break Ok(format!("{description}: handshake refused by {refused} replicas"));
            }
            Ok(()) => break Err(format!("{description} was able to connect")),
            Err(error) => {
                let refused = if let ClientError::NoQuorum { refused, .. } = error { refused as u64 } else { 0 };
                progress.observe(Instant::now(), refused, "all replicas to refuse an unknown transport key")?;
            }
        }
    };
    outsider.close().await;
    context.check("unpinned_key_refused", outcome, Some(started.elapsed()))
}

/// Resends an answered request byte for byte. It must get the same answer and change nothing.
async fn replay(context: &mut Context) -> Result<(), Failure> {
    let command = Command::from(Put::new("replayed", "once"));
    let answer = context.writer(0)?.send(vec![command.clone()]).await?;
    let signing = context.cluster.client_keys(0).map_err(Failure::configuration)?.signing;
    let request = context.signed(answer.client, answer.timestamp, &command, &signing);
    let before = context.writer(0)?.revision().await?;
    let honest = context.honest();
    let checkpoint_before = context.wait_for_checkpoint(&honest).await?;
    let started = Instant::now();
    let again = context.client(0)?.resend_raw(request).await;
    let time = started.elapsed();
    let checkpoint_after = context.wait_for_checkpoint(&honest).await?;
    let after = context.writer(0)?.revision().await?;

    let original = Accepted { timestamp: answer.timestamp, sequence: answer.sequence, results: answer.results };
    let description = "an answered request, replayed byte for byte";
    let outcome = match again {
        Ok(accepted) if accepted != original => Err(format!("{description}: the answer differs from the first one")),
        Ok(_) if checkpoint_before != checkpoint_after => {
            Err(format!("{description}: the state changed between checkpoints {} and {}", checkpoint_before.0, checkpoint_after.0))
        }
        Ok(_) if before != after => Err(format!("{description}: revision {before} before, {after} after")),
        Ok(_) => Ok(format!("{description}: the same answer; revision {after} and the state root are unchanged")),
        Err(error) => Err(format!("{description}: {error}")),
    };
    context.check("replay_no_effect", outcome, Some(time))
}

impl Context {
    pub fn client(&self, number: usize) -> Result<&Client, Failure> {
        Ok(&self.writer(number)?.client)
    }

    fn signed(&self, client: ClientId, timestamp: Timestamp, command: &Command, key: &SecretKey) -> Signed<Request> {
        let operations = Blobs::new(&[command.encode()]);
        let authenticator = Authenticator::new(self.cluster.genesis.clone());
        sign_request(Request { client, timestamp, operations }, authenticator.domain(), key)
    }
}

/// The current time as a request timestamp, in microseconds since the Unix epoch.
fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}
