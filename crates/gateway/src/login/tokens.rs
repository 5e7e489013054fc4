//! Issues and checks tokens. All of an account's gateways accept a token, and the replicas know whether it has been revoked.
//!
//! A token is a [`Login`] and its time of issue, followed by an HMAC of those and the cluster id.

use super::secrets::Secret;
use crate::limits::{MAX_ACTIVE_TOKENS, TOKEN_LIFETIME};
use crate::mutex::lock;
use pbft_message::codec;
use pbft_services::kv::Login;
use ring::hmac;
use std::collections::HashMap;
use std::sync::Mutex;

type Tag = [u8; 32];

/// Times are in seconds since 1970.
pub struct Tokens {
    cluster: [u8; 32],
    last_uses: Mutex<HashMap<Tag, u64>>,
}

impl Tokens {
    pub fn new(cluster: [u8; 32]) -> Self {
        Self { cluster, last_uses: Mutex::default() }
    }

    pub fn issue(&self, secret: &Secret, login: &Login, now: u64) -> String {
        let claims = codec::encode(&(login, now));
        hex::encode([&claims, hmac::sign(&secret.for_tokens, &self.signed(&claims)).as_ref()].concat())
    }

    /// The login of a token that is genuine and has not expired.
    pub fn check(&self, secrets: &[Secret], token: &[u8], now: u64) -> Option<Login> {
        let bytes = hex::decode(token).ok()?;
        let (claims, tag): (&[u8], &Tag) = bytes.split_last_chunk()?;
        secrets.iter().find(|secret| hmac::verify(&secret.for_tokens, &self.signed(claims), tag).is_ok())?;
        let (login, issued): (Login, u64) = codec::decode(claims).ok()?;
        let is_recent = |time: &u64| time.abs_diff(now) <= TOKEN_LIFETIME.as_secs();
        let mut last_uses = lock(&self.last_uses);
        if let Some(last_use) = last_uses.get_mut(tag).filter(|time| is_recent(time)) {
            *last_use = now;
            return Some(login);
        }
        if !is_recent(&issued) {
            return None;
        }
        if last_uses.len() >= MAX_ACTIVE_TOKENS {
            last_uses.retain(|_, time| is_recent(time));
        }
        if last_uses.len() < MAX_ACTIVE_TOKENS {
            last_uses.insert(*tag, now);
        }
        Some(login)
    }

    fn signed(&self, claims: &[u8]) -> Vec<u8> {
        [&self.cluster, claims].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issued() -> (Tokens, [Secret; 2], Login, Vec<u8>) {
        let (tokens, secrets) = (Tokens::new([1; 32]), [Secret::new(&[1; 32]), Secret::new(&[2; 32])]);
        let login = Login { user: "app".to_owned(), generation: Some(7) };
        let token = tokens.issue(&secrets[1], &login, 1000).into_bytes();
        (tokens, secrets, login, token)
    }

    #[test]
    fn a_token_lasts_five_minutes_from_its_issue_or_its_last_use() {
        let (tokens, secrets, _, token) = issued();
        let is_valid = [699, 1301, 1300, 1600, 1901, 1902].map(|now| tokens.check(&secrets, &token, now).is_some());
        assert_eq!(is_valid, [false, false, true, true, false, false]);
    }

    #[test]
    fn r28_altered_and_foreign_tokens_are_refused() {
        let (tokens, secrets, login, token) = issued();
        assert_eq!(tokens.check(&secrets, &token, 1000), Some(login));
        assert_eq!([tokens.check(&secrets[..1], &token, 1000), Tokens::new([2; 32]).check(&secrets, &token, 1000)], [None, None]);
        for index in 0..token.len() {
            let mut altered = token.clone();
            altered[index] = if token[index] == b'0' { b'1' } else { b'0' };
            assert_eq!([tokens.check(&secrets, &altered, 1000), tokens.check(&secrets, &token[..index], 1000)], [None, None]);
        }
    }
}
