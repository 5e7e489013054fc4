//! Follows the first execution of each batch with the model, and checks results and the timing of expiries.
//!
//! Each command takes effect in the model once, after its gateway sent it and before the gateway accepts a result, and that result
//! must be the model's. The order of execution is therefore a linearization of the gateways' concurrent histories.

use super::coverage::Coverage;
use super::model::Model;
use super::property::{Breach, Property};
use super::recorder::Step;
use crate::world::process::WALL_AT_START;
use pbft_message::{ClientId, SequenceNumber};
use pbft_protocol::agreement::Timing;
use pbft_protocol::service::Context;
use pbft_services::kv::{Command, LeaseId, Response, ResponseBody, StoreError};
use std::collections::BTreeMap;
use std::time::Duration;

/// A command in flight.
struct Invocation {
    sent_at: Duration,
    /// The store's result, once it has been executed and compared with the model's.
    result: Option<Vec<u8>>,
}

/// The times of a lease's successful grant and renewals.
#[derive(Default)]
struct LeaseTimes {
    ttl: Duration,
    last_sent: Duration,
    last_executed: Duration,
}

pub struct Oracle {
    pub model: Model,
    /// The last batch that the model has followed.
    pub executed: SequenceNumber,
    /// The commands in flight. A gateway never has two equal ones, so their bytes identify them.
    invocations: BTreeMap<(ClientId, Vec<u8>), Invocation>,
    leases: BTreeMap<LeaseId, LeaseTimes>,
    /// The time that the current batch's primary proposed, if the store counts leases from it instead of the agreed time (R25).
    proposed_time: Option<u64>,
}

impl Oracle {
    pub fn new() -> Self {
        let (invocations, leases) = (BTreeMap::new(), BTreeMap::new());
        Self { model: Model::new(), executed: SequenceNumber::GENESIS, invocations, leases, proposed_time: None }
    }

    pub fn has_leases(&self) -> bool {
        !self.leases.is_empty()
    }

    pub fn sent(&mut self, now: Duration, client: ClientId, command: &Command) {
        self.invocations.insert((client, command.encode()), Invocation { sent_at: now, result: None });
    }

    pub fn accepted(&mut self, client: ClientId, command: &Command, result: &[u8]) -> Result<(), Breach> {
        let executed = self.invocations.remove(&(client, command.encode())).and_then(|invocation| invocation.result);
        Property::History.expect(executed.as_deref() == Some(result), || {
            let (accepted, executed) = (Response::decode(result), executed.as_deref().map(Response::decode));
            format!("a gateway accepted {accepted:?} for {command:?}, whose execution gave {executed:?}")
        })
    }

    /// Follows one step of the store. Correct clocks differ by at most `skew`.
    pub fn follow(&mut self, now: Duration, skew: Duration, step: Step, coverage: &mut Coverage) -> Result<(), Breach> {
        match step {
            Step::Command { context, operation, result } => self.execute(now, skew, &context, operation, result, coverage),
            Step::ProposedTime(time) => {
                self.proposed_time = Some(time);
                Ok(())
            }
            Step::Expiry(id) => {
                coverage.expiries += 1;
                let is_known = self.model.apply(&Command::Revoke { id }).is_ok();
                Property::Results.expect(is_known, || format!("lease {id} expired, but did not exist"))?;
                // A renewal counts from its execution on, which is stricter than from its acknowledgement.
                let LeaseTimes { ttl, last_sent, .. } = self.leases.remove(&id).unwrap_or_default();
                let age = now - last_sent;
                Property::LeaseSafety.expect(age + skew >= ttl, || {
                    format!("lease {id} of {ttl:?} expired {age:?} after its last renewal was sent; the skew is {skew:?}")
                })
            }
        }
    }

    fn execute(
        &mut self,
        now: Duration,
        skew: Duration,
        context: &Context,
        operation: Vec<u8>,
        result: Vec<u8>,
        coverage: &mut Coverage,
    ) -> Result<(), Breach> {
        // The operators' client sends no commands.
        let Some(command) = Command::decode(&operation) else { return Ok(()) };
        let mut found = Response::decode(&result);
        let invocation = self.invocations.get_mut(&(context.client, operation)).filter(|invocation| invocation.result.is_none());
        let Some(invocation) = invocation else { return Err(Breach(Property::History, format!("{command:?} ran twice"))) };
        invocation.result = Some(result);
        if let (Command::Grant { sent, .. } | Command::Renew { sent, .. }, Err(StoreError::ClockAhead)) = (&command, &found) {
            let lead = Duration::from_micros(sent.saturating_sub(self.proposed_time.unwrap_or(context.time)));
            return Property::Results.expect(lead.as_secs() >= 30, || format!("a stamp only {lead:?} ahead was refused"));
        }
        if let Ok(Response { body: ResponseBody::Lease(lease), .. }) = &mut found {
            lease.ttl = 0;
        }
        let expected = self.model.apply(&command);
        Property::Results.expect(found == expected, || format!("{command:?} gave {found:?}; the model gives {expected:?}"))?;
        match (command, expected) {
            (Command::Grant { .. } | Command::Renew { .. }, Ok(Response { body: ResponseBody::Lease(lease), .. })) => {
                let times = self.leases.entry(lease.id).or_default();
                (times.ttl, times.last_executed) = (Duration::from_secs(lease.granted_ttl), now);
                times.last_sent = times.last_sent.max(invocation.sent_at);
                let error = Duration::from_micros(context.time.abs_diff(WALL_AT_START + now.as_micros() as u64));
                coverage.renewals_at_false_time += u64::from(error > skew + Duration::from_secs(1) + (now - invocation.sent_at));
            }
            (Command::Revoke { id }, Ok(_)) => _ = self.leases.remove(&id),
            _ => {}
        }
        Ok(())
    }

    /// Checks that no lease has outlived its last renewal, or the faults, by more than the bound.
    pub fn expect_expiries(&self, now: Duration, healed_at: Duration, skew: Duration, max_faulty: usize) -> Result<(), Breach> {
        let Timing { clock_drift, max_timeout, .. } = Timing::default();
        self.leases.iter().try_for_each(|(id, LeaseTimes { ttl, last_executed, .. })| {
            // A primary whose time is ahead postpones the deadline, and then makes the lease seem overdue, which earns one grace.
            // Replacing primaries that censor the reports takes the rest.
            let bound = 2 * (*ttl + clock_drift + skew) + (max_faulty as u32 + 1) * max_timeout;
            let age = now - healed_at.max(*last_executed);
            Property::LeaseLiveness.expect(age <= bound, || format!("lease {id} of {ttl:?} is alive after {age:?} without renewal"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_message::codec;

    #[test]
    fn r25_a_refusal_as_ahead_is_judged_by_the_proposed_time() {
        let (client, command) = (ClientId(SecretKey::from_seed(&[1; 32]).public()), Command::Renew { id: 1, sent: WALL_AT_START });
        let is_allowed = |proposed_time| {
            let mut oracle = Oracle::new();
            oracle.sent(Duration::ZERO, client, &command);
            let context = Context { client, time: WALL_AT_START, sequence: SequenceNumber(1), max_result_bytes: 1000 };
            let result = codec::encode(&Err::<Response, _>(StoreError::ClockAhead));
            let steps = [Step::ProposedTime(proposed_time), Step::Command { context, operation: command.encode(), result }];
            steps.into_iter().all(|step| oracle.follow(Duration::ZERO, Duration::ZERO, step, &mut Coverage::default()).is_ok())
        };
        assert_eq!([0, WALL_AT_START].map(is_allowed), [true, false]);
    }
}
