//! The operators: they upgrade the replicas, draw changes, sign them, collect READY and submit them (R22).

mod forgeries;
mod invalid;
mod keys;
mod organisations;
mod policy;
mod postings;

pub use keys::Operators;
pub use policy::draw_policy_edits;

use crate::clients::Purpose;
use crate::genesis::{client_entry, replica_entry, replica_key};
use crate::plan::SMALL_QUOTAS;
use crate::world::World;
use crate::world::event::Event;
use pbft_crypto::PublicKey;
use pbft_message::{
    Address, Amendment, Blob, ClientId, ClusterAction, ClusterOperation, Configuration, DEFAULT_QUOTA_BYTES, NEWEST_PROTOCOL,
    ORGANISATIONS_PROTOCOL, Parameters, ReplicaId, SignatureList,
};
use pbft_services::kv::NEWEST_STORE_VERSION;

/// The client that submits the changes.
const SUBMITTER: u32 = 0;
/// The number of replicas up to which the operators add more.
const MAX_REPLICAS: usize = 7;

impl World {
    /// Whether no change is on its way, or executed but not yet in effect.
    fn is_between_changes(&self) -> bool {
        self.operators.in_flight == 0 && self.history.reference.ends().len() as u64 == self.chain().epoch().0
    }

    pub fn are_changes_done(&self) -> bool {
        self.operators.changes_left == 0 && self.is_between_changes()
    }

    /// Sometimes upgrades a replica, or submits a change, two at once, or an invalid one.
    pub fn tend_operators(&mut self) {
        if self.operators.changes_left == 0 || !self.is_between_changes() || !self.rng.percent(20) {
            return;
        }
        if self.plan.activities.learner.is_some_and(|learner| !self.processes[learner as usize].is_learner) {
            return;
        }
        let current = self.chain().head().clone();
        if self.rng.percent(25) {
            return self.submit_invalid_change(&current);
        }
        let mut is_submitted = false;
        for _ in 0..self.rng.pick(&[1, 1, 1, 2]) {
            is_submitted |= self.propose(&current);
        }
        if is_submitted {
            self.operators.changes_left -= 1;
            self.send_requests_behind_change();
            self.check_forgeries();
        }
    }

    /// Draws a change and submits it if a quorum is ready for it.
    fn propose(&mut self, current: &Configuration) -> bool {
        let mut amendment = self.draw_amendment(current);
        if self.plan.activities.has_organisations && current.protocol_version() >= ORGANISATIONS_PROTOCOL {
            amendment = self.extend_to_organisation(current, amendment);
        }
        let signed = self.operators.sign(current, amendment);
        let (change, action) = (signed.change.clone(), ClusterAction::Change(Box::new(signed)));
        let is_ready = |key: PublicKey| {
            let running = self.process_with(key).filter(|process| process.key == key).and_then(|process| process.running.as_ref());
            running.is_some_and(|running| running.execution.check_action(&action).is_ok())
        };
        let members = current.amended();
        let ready: Vec<bool> = members.replicas.iter().map(|entry| is_ready(entry.signing_key)).collect();
        if ready.iter().filter(|is_ready| **is_ready).count() < members.quorum() {
            return false;
        }
        self.trace.note(self.now, || format!("the operators submit {:?}", change.amendment));
        let mut signatures = self.operators.sign_ready(current, &action);
        signatures.retain(|(replica, _)| ready[replica.0 as usize]);
        let operation = self.submit_change(action, signatures);
        self.history.reference.valid_changes.insert(operation, change);
        true
    }

    /// Submits a change, and returns the operation that carries it.
    fn submit_change(&mut self, action: ClusterAction, ready: SignatureList) -> Blob {
        let operation = Blob::from(ClusterOperation::Apply { action, ready }.encode());
        self.operators.in_flight += 1;
        self.request(SUBMITTER, [(operation.clone(), Purpose::Change)]);
        operation
    }

    /// Lets requests follow a change closely, so that some are ordered beyond the end of the epoch.
    fn send_requests_behind_change(&mut self) {
        let burst = if self.plan.is_wide_area { 0 } else { 3 };
        for client in 0..self.plan.clients {
            for _ in 0..burst {
                self.clients[client as usize].remaining += 1;
                let delay = self.rng.micros(0, 8_000);
                self.schedule(delay, Event::Submit { client });
            }
        }
    }

    fn draw_amendment(&mut self, current: &Configuration) -> Amendment {
        if self.plan.activities.learner.is_some() && current.epoch().0 == 0 {
            return self.draw_change_of_members(current);
        }
        let version = current.service_version();
        if version < NEWEST_STORE_VERSION && (self.operators.changes_left == 1 || self.rng.percent(60)) {
            let service = self.rng.between((version + 1).into(), NEWEST_STORE_VERSION.into()) as u32;
            let any_later = self.rng.between(current.protocol_version().into(), NEWEST_PROTOCOL.into()) as u16;
            let protocol = if self.rng.percent(50) { NEWEST_PROTOCOL } else { any_later };
            return Amendment::Versions { protocol, service };
        }
        match self.rng.below(10) {
            0 | 1 => Amendment::Parameters(self.draw_parameters(&current.amended().parameters)),
            2 if !self.plan.activities.has_accounts => {
                Amendment::Quota { bytes: if self.rng.percent(60) { self.rng.pick(&SMALL_QUOTAS) } else { DEFAULT_QUOTA_BYTES } }
            }
            3 => {
                let remove = vec![self.oldest_approver(current)];
                let threshold = self.rng.between(1, self.operators.all_keys(current).len() as u64) as u32;
                Amendment::Operators { add: vec![client_entry(self.operators.new_key())], remove, threshold }
            }
            _ => self.draw_change_of_members(current),
        }
    }

    /// The operator that sends requests is listed before all approvers, and never leaves.
    fn oldest_approver(&self, current: &Configuration) -> ClientId {
        current.amended().operators[self.plan.operators as usize].signing_key
    }

    fn draw_parameters(&mut self, current: &Parameters) -> Parameters {
        let checkpoint_interval = self.rng.pick(&[1, 2, 3, 4, 8]);
        Parameters {
            checkpoint_interval,
            log_window: checkpoint_interval.max(2) * self.rng.pick(&[2, 3, 4]),
            max_operations: self.rng.pick(&[1, 2, 16]),
            max_cached_result_bytes: self.rng.pick(&[current.max_cached_result_bytes, 2048, 1 << 20]),
            ..current.clone()
        }
    }

    /// Draws a change of the replicas after which at most f of them are unreliable.
    fn draw_change_of_members(&mut self, current: &Configuration) -> Amendment {
        let members = current.amended();
        let is_unreliable = |id: &ReplicaId| {
            self.process_with(members.replicas[id.0 as usize].signing_key).is_some_and(|process| self.is_unreliable(process))
        };
        let unreliable: Vec<ReplicaId> = members.replica_ids().filter(is_unreliable).collect();
        let anyone = ReplicaId(self.rng.index(members.replica_count()) as u32);
        let replica = self.rng.choose(&unreliable).copied().filter(|_| self.rng.percent(30)).unwrap_or(anyone);
        let (key, count) = (self.operators.new_key(), members.replica_count());
        let staying_unreliable = unreliable.iter().filter(|id| **id != replica).count();
        match self.rng.below(6) {
            0 | 1 if count < MAX_REPLICAS => {
                Amendment::AddReplica { keys: replica_entry(key), address: Address::Configured(ReplicaId(0)) }
            }
            0..4 if count > 4 && staying_unreliable <= (count - 2) / 3 => Amendment::RemoveReplica { replica },
            choice => {
                let old = members.replicas[replica.0 as usize].signing_key;
                let owner = self.processes.iter_mut().find(|process| process.key == old && process.next_secret.is_none());
                // The same machine takes the new keys.
                if let Some(owner) = owner.filter(|_| choice % 2 == 0 && !unreliable.contains(&replica)) {
                    owner.next_secret = Some(replica_key(key));
                }
                Amendment::ReplaceReplica { replica, keys: replica_entry(key), address: None }
            }
        }
    }
}
