//! Counts of the situations that a run has exercised.

/// A run goes on until [`is_sufficient`](Self::is_sufficient) holds, and fails if it never does.
#[derive(Debug, Default)]
pub struct Coverage {
    /// Results that gateways accepted.
    pub results: u64,
    /// Events that watches delivered.
    pub events: u64,
    /// Pages with an event that never happened.
    pub false_pages: u64,
    /// Agreed pages that ended within a revision.
    pub split_revisions: u64,
    pub compacted_watches: u64,
    pub renewals: u64,
    /// Grants and renewals whose agreed time was more than a second from every correct clock.
    pub renewals_at_false_time: u64,
    /// Renewals of a lease that had expired.
    pub late_renewals: u64,
    pub expiries: u64,
    /// Locks acquired after waiting for another contender.
    pub hand_overs: u64,
    pub fenced_writes: u64,
}

impl Coverage {
    pub const fn is_sufficient(&self) -> bool {
        self.events >= 100 && self.renewals >= 5 && self.expiries >= 2 && self.hand_overs >= 2 && self.fenced_writes >= 2
    }
}
