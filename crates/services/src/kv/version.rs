//! The store's versions, and the rules of execution in which they differ.
//!
//! Replicas of different builds must execute alike, so the rules of a released version never change. New behaviour gets a new
//! version, which the operators switch on with an ordered change (R22).

/// The store's newest version, which new clusters get.
pub const NEWEST_STORE_VERSION: u32 = StoreVersion::V7 as u32;
const _: () = assert!(NEWEST_STORE_VERSION == pbft_message::NEWEST_DEFAULT_SERVICE);
/// The version that adds accounts, users, authors and joint writes.
pub const ACCESS_STORE_VERSION: u32 = StoreVersion::V3 as u32;
/// The version from which logins, guards and leases follow a change of the policy.
pub const STRICT_POLICY_STORE_VERSION: u32 = StoreVersion::V4 as u32;
/// The version that keeps the history by zone, and adds append-only ranges and the times of changes.
pub const ZONES_STORE_VERSION: u32 = StoreVersion::V4 as u32;
/// The version that adds the register, and from which a suspended key's joint writes and approvals end.
pub const REGISTER_STORE_VERSION: u32 = StoreVersion::V5 as u32;
/// The version that adds sealed ranges.
pub const SEALING_STORE_VERSION: u32 = StoreVersion::V5 as u32;
/// The version that can purge old values, and in which a resealed value stays charged to its account.
pub const PURGE_STORE_VERSION: u32 = StoreVersion::V6 as u32;
/// The first version whose replicas all know a [`DeferrableRead`](super::DeferrableRead).
pub const DEFERRAL_STORE_VERSION: u32 = StoreVersion::V6 as u32;
/// The first version whose replicas all answer every [report](super::Command::is_report) without ordering.
pub const UNORDERED_REPORTS_STORE_VERSION: u32 = StoreVersion::V6 as u32;
/// The version that adds [`Command::Compete`](super::Command::Compete).
pub const COMPETITION_STORE_VERSION: u32 = StoreVersion::V6 as u32;

/// A version of the store. It decides the layout of snapshots and the [`Rules`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StoreVersion {
    V1 = 1,
    V2,
    V3,
    V4,
    V5,
    V6,
    V7,
}

/// The behaviour that depends on the version.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// The store has commands, a history, leases and a quota. New keys go to an open bucket instead of that of their hash.
    pub has_commands: bool,
    /// The store has a policy, users, authors, joint writes and imports.
    pub has_access_control: bool,
    /// The entries are in a map whose chunks can be on disk, and not in buckets.
    pub is_on_disk: bool,
    /// All work, also that of operations and of expiring leases, leaves a debt. Otherwise only commands are limited, per batch.
    pub has_debts: bool,
    /// The room for work that a batch leaves repays debts.
    pub shares_spare_work: bool,
    /// A scan at an earlier revision pays only for the part of the history that it passes.
    pub scans_history_lazily: bool,
    /// Leases follow the primary's clock instead of the agreed time, and recover from clocks that ran ahead.
    pub corrects_clock: bool,
    /// A client keeps its logins when it changes its account, an account's approvals and renewals end with its rights, and the
    /// operators together can undo a revocation by one of them.
    pub has_strict_policy: bool,
    /// The genesis can give its founders accounts.
    pub has_founders: bool,
    /// The history is kept by zone, and has a budget for values. The map separates large values and dense marks of removals.
    pub has_zones: bool,
    /// Changes record their time, and guards can admit new keys.
    pub has_audit_trail: bool,
    /// An account that may compact has a higher limit on deletions, and on the keys of a lease.
    pub has_large_deletions: bool,
    /// Deleting a range or ending a lease costs more if the keys are long.
    pub charges_long_keys: bool,
    /// A backlog of expiring leases causes no grace, checking a lease's keys does not read each of them, and ending a lease writes its
    /// size once.
    pub has_prompt_leases: bool,
    /// Approved actions are recorded for ever, and a key that was jointly deleted from an append-only range returns only by a joint
    /// write. The executor also reports revoked clients, whose pending joint writes and approvals then end.
    pub has_register: bool,
    /// An account that has approved a joint write can withdraw its approval.
    pub withdraws_approvals: bool,
    /// After such a withdrawal, only an approval that names it counts.
    pub counts_withdrawals: bool,
    /// The operators' safeguards apply at any protocol version.
    pub has_safeguards: bool,
    /// A sealed range also accepts values of format 2, which a revealed key cannot forge.
    pub accepts_sealed_value_2: bool,
}

impl StoreVersion {
    /// The known version that is nearest to `number`.
    pub const fn nearest(number: u32) -> Self {
        match number {
            ..=1 => Self::V1,
            2 => Self::V2,
            3 => Self::V3,
            4 => Self::V4,
            5 => Self::V5,
            6 => Self::V6,
            7.. => Self::V7,
        }
    }

    pub fn rules(self) -> Rules {
        Rules {
            has_commands: self >= Self::V2,
            has_access_control: self >= Self::V3,
            is_on_disk: self >= Self::V3,
            has_debts: self >= Self::V3,
            scans_history_lazily: self >= Self::V3,
            corrects_clock: self >= Self::V3,
            has_strict_policy: self >= Self::V4,
            has_founders: self >= Self::V4,
            has_zones: self >= Self::V4,
            has_audit_trail: self >= Self::V4,
            has_large_deletions: self >= Self::V4,
            charges_long_keys: self >= Self::V4,
            has_prompt_leases: self >= Self::V4,
            has_register: self >= Self::V5,
            shares_spare_work: self >= Self::V6,
            withdraws_approvals: self >= Self::V6,
            counts_withdrawals: self >= Self::V7,
            has_safeguards: self >= Self::V6,
            accepts_sealed_value_2: self >= Self::V6,
        }
    }
}
