//! Finds the size at which one request of a command takes longest.

use crate::commands::Kind;
use crate::data::Data;
use pbft_client::{Client, ClientError};
use pbft_services::kv::{KvResult, Response};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The factor by which the size grows until the store refuses the command.
const GROWTH: u64 = 8;
/// The number of times that the gap between the largest accepted and the smallest refused size is then halved.
const BISECTIONS: u32 = 4;
/// A trial is followed by this many times its duration of rest, so that the next one finds the client without debt.
const REST_FACTOR: u32 = 5;

/// The costliest size that was tried, and the time of its request. A refused request counts too.
pub async fn search(client: &Client, data: Data, kind: &Kind) -> (u64, Duration) {
    let mut costliest = (1, Duration::ZERO);
    let mut is_accepted = async |size: u64| {
        let (is_accepted, time) = trial(client, data, kind, size).await;
        if time > costliest.1 {
            costliest = (size, time);
        }
        is_accepted
    };
    let (max_size, mut accepted, mut size) = (kind.max_size(data), 0, 1);
    while accepted < max_size && is_accepted(size).await {
        (accepted, size) = (size, (size * GROWTH).min(max_size));
    }
    for _ in 0..BISECTIONS {
        let middle = accepted.midpoint(size);
        if middle > accepted {
            *(if is_accepted(middle).await { &mut accepted } else { &mut size }) = middle;
        }
    }
    costliest
}

/// Sends one request to the idle cluster. Returns whether its first operation was accepted, and the time until the reply.
async fn trial(client: &Client, data: Data, kind: &Kind, size: u64) -> (bool, Duration) {
    let operations = kind.request(client, data, size).await;
    if operations.is_empty() {
        return (false, Duration::ZERO);
    }
    if !kind.is_repeatable() {
        // Preparing the store may have left a debt too.
        sleep(Duration::from_millis(100)).await;
    }
    let began = Instant::now();
    let answer = client.request(operations).await;
    let time = began.elapsed();
    sleep(time * REST_FACTOR).await;
    let is_success = |result: &[u8]| {
        Response::decode(result).is_ok() || matches!(KvResult::decode(result), Ok(KvResult::Step(_) | KvResult::Transaction { .. }))
    };
    match answer {
        Ok(accepted) => (is_success(&accepted.results[0]), time),
        Err(ClientError::ResultGone(_)) => (true, time),
        Err(error) => panic!("{} of size {size}: {error}", kind.name),
    }
}
