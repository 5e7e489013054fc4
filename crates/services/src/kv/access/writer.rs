//! The record of who made a change, which is stored with each entry and in the history.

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

impl Writer {
    /// Appends the compact form: the key, the account, the number of approvers, the approvers and the user.
    pub fn encode_into(&self, output: &mut Vec<u8>) {
        output.extend_from_slice(self.client.0.as_bytes());
        output.extend([self.account, u8::try_from(self.approvers.len()).unwrap_or(u8::MAX)]);
        output.extend_from_slice(&self.approvers);
        output.extend_from_slice(self.user.as_deref().unwrap_or_default().as_bytes());
    }

    /// Decodes the compact form. No bytes stand for no writer.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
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
