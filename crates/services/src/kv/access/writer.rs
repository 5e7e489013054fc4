//! The *stamp* that says who made a change and when, which is stored with each entry and in the history.

use super::policy::{AccountId, Policy};
use crate::kv::Author;
use pbft_crypto::PublicKey;
use pbft_message::ClientId;
use serde::{Deserialize, Serialize};

/// An [`Author`] with ids in place of the accounts' names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) struct Writer {
    pub account: AccountId,
    pub client: ClientId,
    pub user: Option<String>,
    pub approvers: Vec<AccountId>,
}

/// Precedes the time in a stamp. No user's name has this byte, because names are UTF-8.
const TIME_MARKER: u8 = 0xFF;

/// The writer of a change and its agreed time, as far as they are known.
#[derive(Debug, Default)]
pub(in crate::kv) struct Stamp {
    pub writer: Option<Writer>,
    pub time: Option<u64>,
}

/// The stamp of a new revision: the writer's compact form, and then the marker and 8 bytes of time.
#[derive(Debug, Default)]
pub(in crate::kv) struct EncodedStamp {
    /// The account that causes the change.
    pub account: AccountId,
    pub bytes: Vec<u8>,
}

impl EncodedStamp {
    pub fn new(account: AccountId, writer: Option<&Writer>, time: Option<u64>) -> Self {
        let mut bytes = Vec::with_capacity(64);
        if let Some(writer) = writer {
            writer.encode_into(&mut bytes);
        }
        if let Some(time) = time {
            bytes.push(TIME_MARKER);
            bytes.extend(time.to_le_bytes());
        }
        Self { account, bytes }
    }
}

impl Stamp {
    pub fn decode(bytes: &[u8]) -> Self {
        // The marker's byte may also occur in a key, so the form without a time is tried first.
        match (Writer::decode(bytes), bytes.split_last_chunk::<9>()) {
            (None, Some((writer, &[TIME_MARKER, ref time @ ..]))) => {
                Self { writer: Writer::decode(writer), time: Some(u64::from_le_bytes(*time)) }
            }
            (writer, _) => Self { writer, time: None },
        }
    }
}

impl Writer {
    /// Appends the compact form: the key, the account, the number of approvers, the approvers and the user.
    fn encode_into(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(self.client.0.as_bytes());
        output.extend([self.account, u8::try_from(self.approvers.len()).unwrap_or(u8::MAX)]);
        output.extend_from_slice(&self.approvers);
        output.extend_from_slice(self.user.as_deref().unwrap_or_default().as_bytes());
    }

    /// Decodes the compact form. No bytes stand for no writer.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (key, rest) = bytes.split_first_chunk()?;
        let (&[account, count], rest) = rest.split_first_chunk()?;
        let (approvers, user) = rest.split_at_checked(count.into())?;
        let user = Some(str::from_utf8(user).ok()?).filter(|user| !user.is_empty()).map(str::to_owned);
        Some(Self { account, client: ClientId(PublicKey::from_bytes(*key)), user, approvers: approvers.to_vec() })
    }

    pub fn author(&self, policy: &Policy) -> Author {
        let name = |id: &AccountId| policy.name(*id).to_owned();
        let approvers = self.approvers.iter().map(name).collect();
        Author { account: name(&self.account), client: self.client, user: self.user.clone(), approvers }
    }
}
