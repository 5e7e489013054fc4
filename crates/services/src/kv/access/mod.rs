//! Access control, from store version 3 on (R28).
//!
//! It has two levels. The operators' `policy` gives ranges of keys to accounts, and each account divides its own among its `users`.
//! A `caller` may do only what both levels allow. Keys under a guard change only by a `joint` write, and the values
//! of a `sealed` range must be encrypted.

mod caller;
mod edit;
mod exposure;
mod founders;
mod joint;
mod key_set;
mod organisation;
mod past;
mod policy;
mod sealed;
mod state;
mod transition;
mod users;
mod writer;

pub(super) use caller::Caller;
pub use edit::{AccountEdit, CALL_MILLIS, PolicyEdit, PolicyError};
pub use exposure::Exposure;
pub(super) use founders::founding_edits;
pub(super) use joint::{Proposal, Withdrawals};
pub use key_set::{Interval, KeySet};
pub use organisation::Admission;
pub use past::PolicyPast;
pub use policy::{Account, AccountId, AccountKey, DEFAULT_ACCOUNT, Guard, MAX_USER_NAME_BYTES, Policy, Right};
pub(super) use policy::{DEFAULT_ID, MAX_LEASES};
pub use sealed::{SEALING_OVERHEAD, SealedFormat, SealedRange, SealedRanges, SecretId};
pub(super) use state::{ACCESS_CHUNKS, Access, AccessChunks};
pub use transition::{Move, Transition};
pub(super) use writer::{EncodedStamp, Stamp, Writer};
