//! Checks of wide-area runs: bodies are not sent more often than necessary, and a trickling primary is replaced (R24).

use crate::checks::Invariant;
use crate::plan::wide_area::LARGE_VALUE_BYTES;
use crate::world::World;
use crate::world::link::Link;
use crate::world::network::Endpoint;
use pbft_byzantine::{Lie, Strategy};
use pbft_message::View;
use std::time::Duration;

/// Maximum payload on the links, in percent of the necessary payload.
const MAX_PAYLOAD_PERCENT: u64 = 150;
/// The same with more than two clients. A client cannot see the others' requests queued ahead of its own, and so may broadcast it.
const MAX_CONTENDED_PAYLOAD_PERCENT: u64 = 200;

impl World {
    /// The time that the largest request takes on one link.
    pub fn request_transmission_time(&self) -> Duration {
        self.plan.min_bandwidth.transmission_time(self.members().parameters.max_request_bytes)
    }

    /// The time that the largest batch takes on one link.
    pub fn batch_transmission_time(&self) -> Duration {
        self.plan.min_bandwidth.transmission_time(self.members().parameters.max_batch_bytes)
    }

    /// Whether the requests that the clients can have in flight may take longer to send than a small one may wait behind them (R18).
    pub(super) fn may_queue_for_the_patience(&self) -> bool {
        let requests = self.plan.clients * self.plan.in_flight as u32;
        self.plan.is_wide_area && self.request_transmission_time() * requests > self.plan.timing.base_timeout * 2
    }

    /// Checks the bytes sent in a run without faults. Each request must reach each replica once, and each reply its client once.
    pub fn expect_few_copies(&mut self) {
        let sent: u64 = self.links.values().map(Link::payload_bytes).sum();
        let bodies = self.payloads.values().sum::<u64>() + self.abandoned_bytes();
        let necessary = bodies * u64::from(self.replica_count());
        let percent = if self.plan.clients > 2 { MAX_CONTENDED_PAYLOAD_PERCENT } else { MAX_PAYLOAD_PERCENT };
        self.verdict.expect(sent * 100 <= necessary * percent, Invariant::AnswersAreRationed, || {
            format!("the links carried {sent} bytes of requests, batches and replies, where {necessary} are necessary")
        });
    }

    /// The size of the large proposals that view changes have cut off. The next primary must send their requests again.
    fn abandoned_bytes(&self) -> u64 {
        let mut bytes = 0;
        for (digest, (sequence, size)) in &self.large_proposals {
            if self.history.batch(*sequence).is_none_or(|ordered| ordered.digest() != *digest) {
                bytes += size;
            }
        }
        bytes
    }

    /// Sends a large request to the backups only. They all offer it to the primary, which must pull it from one of them.
    pub fn expect_one_relay(&mut self) {
        let (primary, backups, bytes) = (self.primary(), self.backups(), LARGE_VALUE_BYTES.1);
        let received = |world: &Self| -> u64 {
            let routes = backups.iter().map(|backup| (Endpoint::Process(*backup), Endpoint::Process(primary)));
            routes.filter_map(|route| world.links.get(&route)).map(Link::payload_bytes).sum()
        };
        let before = received(self);
        self.restrict_client(0, &backups);
        self.clients[0].operations.value_bytes = bytes as usize;
        self.submit_one(0);
        self.run_until_answered();
        let relayed = received(self) - before;
        // If the term ends meanwhile, the former primary also receives its successor's proposal.
        let copies = if self.primary() == primary { 1 } else { 2 };
        let is_one_copy = relayed >= bytes && relayed * 100 <= copies * bytes * MAX_PAYLOAD_PERCENT;
        self.verdict.expect(is_one_copy, Invariant::AnswersAreRationed, || {
            format!("the backups sent the primary {relayed} bytes to relay a request of {bytes}")
        });
    }

    /// If the only fault is a first primary that trickles large proposals, checks that it is replaced in time.
    pub fn expect_trickler_replaced(&mut self) {
        let trickles = self.plan.liars.get(&0) == Some(&Lie::from(Strategy::Trickler));
        if !self.plan.is_wide_area
            || !trickles
            || self.plan.liars.len() > 1
            || self.plan.activities.changes > 0
            || !self.plan.safety.is_zero()
        {
            return;
        }
        // The client waits for three transmissions and broadcasts behind its other requests. The term starts with the first relay.
        let transmissions = self.request_transmission_time() * (4 + self.plan.in_flight as u32);
        let limit = transmissions + self.plan.timing.base_timeout * 3 + self.term_limit();
        if !self.wait_for(self.now + limit, |world| world.checker().highest_view() > View(0)) {
            self.fail_stuck(Invariant::SilentPrimariesAreLeft);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;
    use crate::plan::Plan;
    use crate::run::{run_phases, start_all};
    use pbft_protocol::Bandwidth;

    const FAULTLESS_SEED: u64 = 217;
    const TRICKLER_SEED: u64 = 3355;

    /// The plan of a seed, which must match and have four replicas and two clients on the slowest links.
    fn slow_plan(seed: u64, matches: impl Fn(&Plan) -> bool) -> Plan {
        let plan = Plan::draw(seed, &Options { replicas: Some(4), ..Options::default() });
        let is_slow = !plan.activities.needs_ticks() && plan.min_bandwidth < Bandwidth::WAN && plan.clients == 2;
        assert!(is_slow && matches(&plan), "seed {seed} now draws another kind of plan");
        plan
    }

    fn world(plan: Plan) -> World {
        let faulty = plan.faulty();
        World::new(1, plan, &[0, 1, 2, 3], |id| faulty.contains(&id), false)
    }

    #[test]
    fn r24_slow_links_carry_few_copies() {
        let mut world = world(slow_plan(FAULTLESS_SEED, Plan::is_faultless));
        run_phases(&mut world);
        assert_eq!(world.verdict.violation(), None);
    }

    #[test]
    fn r24_with_too_high_a_minimum_bandwidth_bodies_are_sent_too_often() {
        let plan = Plan { min_bandwidth: Bandwidth::LAN, ..slow_plan(FAULTLESS_SEED, Plan::is_faultless) };
        let mut world = world(plan);
        start_all(&mut world);
        world.heal();
        world.wait_for(Duration::from_secs(60), World::are_clients_done);
        assert_eq!(world.verdict.violation(), None);
        world.expect_few_copies();
        assert_eq!(world.verdict.violation().map(|violation| violation.invariant), Some(Invariant::AnswersAreRationed));
    }

    #[test]
    fn r24_a_trickling_primary_is_replaced() {
        let trickles = |plan: &Plan| plan.safety.is_zero() && plan.liars.get(&0) == Some(&Strategy::Trickler.into());
        let mut world = world(slow_plan(TRICKLER_SEED, trickles));
        run_phases(&mut world);
        assert_eq!(world.verdict.violation(), None);
        assert!(world.checker().highest_view() > View(0));
    }
}
