//! The part of a plan that says what clients and operators do besides ordinary requests.

use crate::program::Defect;
use pbft_message::{DEFAULT_QUOTA_BYTES, NEWEST_PROTOCOL, ServiceSettings};
use pbft_services::kv::NEWEST_STORE_VERSION;
use std::ops::Range;
use std::time::Duration;

/// The IDs of the operators that only approve changes. A genesis has them if the run makes any.
pub const APPROVERS: Range<u32> = 100..103;
/// Quotas that a workload reaches.
pub const SMALL_QUOTAS: [u64; 3] = [1 << 10, 2 << 10, 4 << 10];

/// The activities that a run is certain to have. It draws the others as any run does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// No certain activity.
    Any,
    /// Several changes, with reads and receipts. Every fourth seed, from 1 on, changes whole organisations.
    Membership,
    /// Watches, leases and locks for a long time.
    Store,
    /// Hostile accounts under a changing policy.
    Accounts,
    /// A service program instead of the store.
    Program,
}

#[derive(Clone, Debug)]
pub struct Activities {
    /// The store's version and quota in the genesis.
    pub store: ServiceSettings,
    /// Whether the cluster runs the ledger instead of the store.
    pub has_program: bool,
    /// Whether the ledger gives only the writes of all calls together.
    pub program_shares_writes: bool,
    /// The replica whose copy of the ledger is wrong. It must still keep the right state.
    pub program_defect: Option<(u32, Defect)>,
    /// The protocol version in the genesis.
    pub protocol: u16,
    /// The number of changes that the operators make (R22).
    pub changes: u64,
    /// Whether a replica joins or leaves together with an operator and clients, as an organisation.
    pub has_organisations: bool,
    /// Whether clients also read without ordering (R21) and ask for receipts (R27).
    pub has_queries: bool,
    /// Whether clients coalesce their operations.
    pub coalesces: bool,
    /// The number of clients that are also gateways, with watches, leases and locks (R25, R26). They have the lowest ids.
    pub gateways: u32,
    /// The time for which the gateways work, from the start of the run.
    pub gateway_time: Duration,
    /// The minimum time for which the gateways work after the faults have stopped.
    pub calm_gateway_time: Duration,
    /// Whether copies of the disks are restored and salvaged during the run.
    pub salvages: bool,
    /// Whether the operators keep changing the policy, while the clients try to exceed their rights (R28, R29).
    pub has_accounts: bool,
    /// Whether the genesis gives the first clients their accounts.
    pub has_founders: bool,
    /// The replica that loses its disk and rejoins as a learner, before the operators make their changes.
    pub learner: Option<u32>,
}

impl Activities {
    /// Only ordinary requests, on the newest store and protocol.
    pub const NONE: Self = Self {
        store: ServiceSettings { version: NEWEST_STORE_VERSION, quota_bytes: DEFAULT_QUOTA_BYTES },
        has_program: false,
        program_shares_writes: false,
        program_defect: None,
        protocol: NEWEST_PROTOCOL,
        changes: 0,
        has_organisations: false,
        has_queries: false,
        coalesces: false,
        gateways: 0,
        gateway_time: Duration::ZERO,
        calm_gateway_time: Duration::ZERO,
        salvages: false,
        has_accounts: false,
        has_founders: false,
        learner: None,
    };

    /// Whether clients or operators have anything to do at regular intervals.
    pub const fn needs_ticks(&self) -> bool {
        self.changes > 0 || self.has_queries || self.gateways > 0 || self.salvages
    }
}
