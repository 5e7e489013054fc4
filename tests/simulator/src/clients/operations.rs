//! The random operations of the ordinary workload, which every version of the store has.

use crate::genesis::{DYNAMIC_CLIENTS, FIRST_DYNAMIC_CLIENT, client_entry, client_key};
use crate::plan::Plan;
use crate::plan::wide_area::LARGE_VALUE_BYTES;
use crate::program::draw_operation;
use crate::service::CLOCK_OPERATION;
use pbft_crypto::seeded::Rng;
use pbft_message::{
    Authenticator, Blob, Blobs, ClientEntry, ClientId, ClientRole, MembershipOperation, Request, Signed, Timestamp,
};
use pbft_services::kv::{Compare, Expected, Operation, RangeEnd, Relation, Step, Target};

/// The source of one client's operations.
pub struct Operations {
    client: u32,
    is_operator: bool,
    is_wide_area: bool,
    has_program: bool,
    /// Whether a call may use up its time limit.
    pub may_hang: bool,
    clients: u32,
    rng: Rng,
    /// Maximum number of operations per request.
    per_request: u64,
    keys: u64,
    pub value_bytes: usize,
    written: u64,
}

impl Operations {
    pub const fn new(client: u32, plan: &Plan, rng: Rng) -> Self {
        Self {
            client,
            is_operator: client >= plan.clients,
            is_wide_area: plan.is_wide_area,
            has_program: plan.activities.has_program,
            may_hang: true,
            clients: plan.clients,
            rng,
            per_request: plan.operations,
            keys: plan.keys,
            value_bytes: plan.value_bytes,
            written: 0,
        }
    }

    /// Draws the operations of the next request, at most `max` of them.
    pub fn draw_request(&mut self, max: usize) -> Vec<Blob> {
        let count = self.rng.between(1, self.per_request.min(max as u64));
        let encoded = |source: &mut Self| match source.is_operator {
            true => source.membership_operation().encode(),
            false if source.has_program => draw_operation(&mut source.rng, source.clients, source.value_bytes, source.may_hang),
            false if source.is_wide_area => source.wide_area_operation().encode(),
            false if source.rng.percent(5) => CLOCK_OPERATION.to_vec(),
            false => source.operation().encode(),
        };
        (0..count).map(|_| encoded(self).into()).collect()
    }

    /// Draws an operator's operation, which may well be invalid.
    fn membership_operation(&mut self) -> MembershipOperation {
        let mut dynamic_client = || client_entry(FIRST_DYNAMIC_CLIENT + self.rng.below(DYNAMIC_CLIENTS) as u32);
        let (client, other) = (dynamic_client(), dynamic_client());
        let role = if self.rng.percent(50) { ClientRole::Read } else { ClientRole::Write };
        match self.rng.below(4) {
            0 | 1 => MembershipOperation::Add { client, role },
            2 => MembershipOperation::Revoke { client: client.signing_key },
            _ => MembershipOperation::Rotate { client: ClientEntry { transport_key: other.transport_key, ..client } },
        }
    }

    /// Draws a request from a dynamic client. That client may be unauthorised or read-only.
    pub fn dynamic_client_request(&mut self, authenticator: &Authenticator, timestamp: Timestamp) -> Signed<Request> {
        let key = client_key(FIRST_DYNAMIC_CLIENT + self.rng.below(DYNAMIC_CLIENTS) as u32);
        let operations: Vec<Vec<u8>> = (0..self.rng.between(1, 3)).map(|_| self.operation().encode()).collect();
        let request = Request { client: ClientId(key.public()), timestamp, operations: Blobs::new(&operations) };
        authenticator.sign_request(request, &key)
    }

    fn operation(&mut self) -> Operation {
        let key = self.key();
        let value_of = |written: u64| format!("{}-{:-<2$}", self.client, written, self.value_bytes);
        let (before, value) = (value_of(self.written), value_of(self.written + 1));
        self.written += 1;
        match self.rng.below(10) {
            0..=3 => Operation::put(key, value),
            4 | 5 => Operation::get(key),
            6 => Operation::delete(key),
            7 => match self.rng.below(4) {
                0 => Operation::range("", RangeEnd::Last, self.rng.below(4)),
                1 => Operation::range(key, RangeEnd::Prefix, 0),
                2 => Operation::range("", RangeEnd::before(key), 0),
                _ => Operation::range("", RangeEnd::Last, 0),
            },
            8 => {
                let expected = match self.rng.below(3) {
                    // Two long values would exceed the request size limit.
                    0 if self.value_bytes <= 1000 => Expected::Value(before.into_bytes().into()),
                    0 | 1 => Expected::Absent,
                    _ => Expected::ModRevision(self.rng.between(1, 60)),
                };
                Operation::compare_and_swap(key, expected, value)
            }
            _ => {
                // Several long values would exceed the request size limit.
                let short = format!("{}-{}", self.client, self.written);
                let compare = vec![self.comparison(&short)];
                Operation::Transaction { compare, success: self.steps(&short), failure: self.steps(&short) }
            }
        }
    }

    /// Draws a write of a large, medium or small value, or a read of one. The first operation is always large. If
    /// `value_bytes` is set, every operation writes a value of that size.
    fn wide_area_operation(&mut self) -> Operation {
        self.written += 1;
        let bytes = match if self.written == 1 { 0 } else { self.rng.below(6) } {
            _ if self.value_bytes > 0 => self.value_bytes as u64,
            0 | 1 => self.rng.between(LARGE_VALUE_BYTES.0, LARGE_VALUE_BYTES.1),
            2 => self.rng.between(1000, LARGE_VALUE_BYTES.0),
            3 | 4 => 0,
            _ => return Operation::get(self.key()),
        };
        Operation::put(self.key(), format!("{}-{}{}", self.client, self.written, "-".repeat(bytes as usize)))
    }

    fn comparison(&mut self, value: &str) -> Compare {
        let relation = self.rng.pick(&[Relation::Equal, Relation::NotEqual, Relation::Greater, Relation::Less]);
        let target = match self.rng.below(4) {
            0 => Target::Version(self.rng.below(4)),
            1 => Target::CreateRevision(self.rng.below(60)),
            2 => Target::ModRevision(self.rng.below(60)),
            _ => Target::Value(value.as_bytes().into()),
        };
        Compare::new(self.key(), relation, target)
    }

    /// Draws the steps of a transaction. Each step sees the effects of those before it.
    fn steps(&mut self, value: &str) -> Vec<Step> {
        let step = |source: &mut Self| match source.rng.below(4) {
            0 => Step::put(source.key(), value),
            1 => Step::get(source.key()),
            2 => Step::delete(source.key()),
            _ => Step::range("", RangeEnd::Last, 0),
        };
        (0..self.rng.between(1, 3)).map(|_| step(self)).collect()
    }

    pub fn key(&mut self) -> String {
        format!("k{}", self.rng.below(self.keys))
    }
}
