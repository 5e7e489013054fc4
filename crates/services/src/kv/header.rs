//! The first chunk of a snapshot. Each version of the store appends a part to it.

use super::access::{AccountId, Withdrawals};
use super::history::{Catalogue, Extent, PurgedRanges};
use super::leases::{ClockCorrection, LeaseClock};
use super::state::State;
use super::version::StoreVersion;
use super::work::{Debts, Spare};
use pbft_message::codec::{self, DecodeError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// All parts. Those that a version lacks are not encoded.
#[derive(Debug, Default)]
pub(super) struct WholeHeader {
    pub base: Header,
    pub version_2: Version2,
    pub version_3: Version3,
    pub version_4: Option<Version4>,
    pub version_5: Version5,
    pub version_6: Version6,
    pub version_7: Version7,
}

/// The part that every version has.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Header {
    pub revision: u64,
    /// The number of keys.
    pub keys: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Version2 {
    pub open_bucket: u32,
    pub history: Extent,
    pub clock: LeaseClock,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Version3 {
    pub debts: Debts,
    pub correction: ClockCorrection,
    pub account_bytes: BTreeMap<AccountId, u64>,
    pub is_importing: bool,
    pub entry_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Version4 {
    pub history: Catalogue,
    pub paused_until: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Version5 {
    pub register_entries: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Version6 {
    /// The store's version. Earlier versions differ only in the length of the header.
    pub version: u32,
    pub purged: PurgedRanges,
    pub spare: Spare,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Version7 {
    pub withdrawals: Withdrawals,
}

impl WholeHeader {
    pub fn of(state: &State) -> Self {
        Self {
            base: Header { revision: state.revision, keys: state.entries.len() },
            version_2: Version2 { open_bucket: state.entries.buckets.open, history: state.history.extent(), clock: state.clock },
            version_3: Version3 {
                debts: state.debts.clone(),
                correction: state.correction.clone(),
                account_bytes: state.account_bytes.clone(),
                is_importing: state.is_importing,
                entry_bytes: state.entry_bytes,
            },
            version_4: (state.version >= StoreVersion::V4)
                .then(|| Version4 { history: state.history.catalogue(), paused_until: state.paused_until }),
            version_5: Version5 { register_entries: state.register_entries },
            version_6: Version6 { version: state.version as u32, purged: state.history.purged.clone(), spare: state.spare.clone() },
            version_7: Version7 { withdrawals: state.withdrawals.clone() },
        }
    }

    pub fn encode(&self, version: StoreVersion) -> Vec<u8> {
        match version {
            StoreVersion::V1 => codec::encode(&self.base),
            StoreVersion::V2 => codec::encode(&(&self.base, &self.version_2)),
            StoreVersion::V3 => codec::encode(&(&self.base, &self.version_2, &self.version_3)),
            StoreVersion::V4 => codec::encode(&(&self.base, &self.version_2, &self.version_3, &self.version_4)),
            StoreVersion::V5 => codec::encode(&(&self.base, &self.version_2, &self.version_3, &self.version_4, &self.version_5)),
            StoreVersion::V6 => [self.encode(StoreVersion::V5), codec::encode(&self.version_6)].concat(),
            StoreVersion::V7 => [self.encode(StoreVersion::V6), codec::encode(&self.version_7)].concat(),
        }
    }

    /// The version of a snapshot that has the chunks of version 3. Only the header's further parts tell the later ones apart.
    pub fn version_from_3_on(bytes: &[u8]) -> StoreVersion {
        let is_of = |version: &StoreVersion| Self::decode(bytes, *version).is_ok_and(|header| header.version_4.is_some());
        [StoreVersion::V4, StoreVersion::V5, StoreVersion::V6, StoreVersion::V7].into_iter().find(is_of).unwrap_or(StoreVersion::V3)
    }

    pub fn decode(bytes: &[u8], version: StoreVersion) -> Result<Self, DecodeError> {
        let mut header = Self::default();
        match version {
            StoreVersion::V1 => header.base = codec::decode(bytes)?,
            StoreVersion::V2 => (header.base, header.version_2) = codec::decode(bytes)?,
            StoreVersion::V3 => (header.base, header.version_2, header.version_3) = codec::decode(bytes)?,
            StoreVersion::V4 => (header.base, header.version_2, header.version_3, header.version_4) = codec::decode(bytes)?,
            StoreVersion::V5 => {
                (header.base, header.version_2, header.version_3, header.version_4, header.version_5) = codec::decode(bytes)?;
            }
            StoreVersion::V6 => {
                let (base, version_2, version_3, version_4, version_5, version_6) = codec::decode(bytes)?;
                header = Self { base, version_2, version_3, version_4, version_5, version_6, ..header };
            }
            StoreVersion::V7 => {
                let (base, version_2, version_3, version_4, version_5, version_6, version_7) = codec::decode(bytes)?;
                header = Self { base, version_2, version_3, version_4, version_5, version_6, version_7 };
            }
        }
        Ok(header)
    }
}
