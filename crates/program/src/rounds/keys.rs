//! The idempotency keys of the calls that have run. They are rows of the store, so every gateway of an account finds them.
//!
//! | row | value |
//! |---|---|
//! | `k`, a key's id | its [`Answer`] |
//! | `r`, a round's number | the round's time, and the ids of its keys |

use super::caller::Caller;
use pbft_crypto::Digest;
use pbft_message::call::{RESULT_TOO_LARGE, refusal};
use pbft_message::{Blob, codec};
use pbft_services::kv::KeyValueStore;
use pbft_services::kv::program::{GatewayAnswer, IdempotencyKey};
use serde::{Deserialize, Serialize};

const LIFETIME_MICROS: u64 = 24 * 3600 * 1_000_000;
/// Beyond this number, the oldest keys are forgotten once they have reached the least lifetime.
const MAX_KEYS: u64 = 4_000_000;
const MIN_LIFETIME_MICROS: u64 = 600 * 1_000_000;
/// A longer result is taken from the history.
const MAX_KEPT_RESULT_BYTES: usize = 256;
/// One round forgets about this many keys at most, which is twice as many as it can add.
const MAX_FORGOTTEN: usize = 2048;

pub(crate) type KeyId = [u8; 16];

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct CallKey {
    pub id: KeyId,
    /// Identifies the call for which the key is used.
    call: [u8; 16],
}

impl CallKey {
    pub fn new(caller: Caller, user: Option<&str>, key: IdempotencyKey, operation: &str) -> Self {
        let shortened = |digest: Digest| digest.as_bytes().first_chunk().copied().unwrap_or_default();
        Self {
            id: shortened(Digest::of("pbft idempotency key of an account", &[&codec::encode(&(caller, user, key.id))])),
            call: shortened(Digest::of("pbft call with a key", &[&codec::encode(&key.origin), operation.as_bytes()])),
        }
    }

    pub fn is_used(&self, store: &KeyValueStore) -> bool {
        store.row(&key_row(self.id)).is_some()
    }

    /// The result of a call that repeats the key, and has `room` for it.
    pub fn answer(&self, store: &KeyValueStore, room: usize) -> Vec<u8> {
        let Some(first) = store.row(&key_row(self.id)).and_then(|row| codec::decode::<Answer>(&row).ok()) else {
            return GatewayAnswer::KeyInUse.encode();
        };
        if first.call != self.call {
            return GatewayAnswer::KeyReused.encode();
        }
        // Otherwise a short request with many repetitions would read a long result many times.
        if first.result_bytes.saturating_add(GatewayAnswer::OVERHEAD_BYTES) > room {
            return refusal(RESULT_TOO_LARGE);
        }
        match first.result.or_else(|| store.result_of_call(first.number).map(Blob::from)) {
            Some(result) => GatewayAnswer::Settled(first.number, &result).encode(),
            None => GatewayAnswer::ResultGone(first.number).encode(),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Answer {
    call: [u8; 16],
    number: u64,
    result_bytes: usize,
    result: Option<Blob>,
}

/// The bookkeeping by which keys are forgotten in the order of their age.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Keys {
    count: u64,
    /// The number and the time of the oldest round that has keys.
    oldest: Option<(u64, u64)>,
    /// The keys of the round that is ending.
    added: Vec<KeyId>,
}

impl Keys {
    /// Records the answer of the call that has made the store's last revision.
    pub fn add(&mut self, store: &mut KeyValueStore, key: CallKey, result: &Blob) {
        let kept = (result.len() <= MAX_KEPT_RESULT_BYTES).then(|| result.clone());
        let answer = Answer { call: key.call, number: store.revision(), result_bytes: result.len(), result: kept };
        store.set_row(&key_row(key.id), Some(&codec::encode(&answer)));
        self.added.push(key.id);
    }

    /// Lists the keys that a round has added, and forgets old ones.
    pub fn end_round(&mut self, store: &mut KeyValueStore, round: u64, time: u64) {
        let added = std::mem::take(&mut self.added);
        if !added.is_empty() {
            self.count = self.count.saturating_add(added.len() as u64);
            self.oldest.get_or_insert((round, time));
            store.set_row(&round_row(round), Some(&codec::encode(&(time, added))));
        }
        let mut forgotten = 0_usize;
        while forgotten < MAX_FORGOTTEN
            && let Some((oldest, oldest_time)) = self.oldest
            && time.saturating_sub(oldest_time) > if self.count > MAX_KEYS { MIN_LIFETIME_MICROS } else { LIFETIME_MICROS }
        {
            forgotten = forgotten.saturating_add(self.forget(store, oldest));
        }
    }

    /// Forgets the keys of the oldest round, and returns their number.
    fn forget(&mut self, store: &mut KeyValueStore, round: u64) -> usize {
        let decode = |row: &[u8]| codec::decode::<(u64, Vec<KeyId>)>(row).unwrap_or_default();
        let (_, ids) = decode(&store.row(&round_row(round)).unwrap_or_default());
        for id in &ids {
            store.set_row(&key_row(*id), None);
        }
        store.set_row(&round_row(round), None);
        self.count = self.count.saturating_sub(ids.len() as u64);
        self.oldest = None;
        store.walk_rows(&round_row(round), &round_row(u64::MAX), |key, row| {
            self.oldest = key.last_chunk().map(|number| (u64::from_be_bytes(*number), decode(&row).0));
            false
        });
        ids.len()
    }
}

fn key_row(id: KeyId) -> Vec<u8> {
    [b"k".as_slice(), &id].concat()
}

fn round_row(round: u64) -> Vec<u8> {
    [b"r".as_slice(), &round.to_be_bytes()].concat()
}
