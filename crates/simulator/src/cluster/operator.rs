//! The operators: they draw changes, sign them, collect READY and submit them. Some of their submissions are invalid.

use super::checks::Situation;
use super::clients::Sent;
use super::workload::Workload;
use super::world::{FIRST_NEW_KEY, FIRST_OPERATOR, OPERATORS, World};
use crate::genesis::{client_entry, client_key, replica_entry, replica_key};
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{
    Address, Amendment, Change, ClientId, ClusterAction, ClusterOperation, Configuration, Parameters, Ready, ReplicaId,
    SignatureList, SignedChange, Signer,
};

impl<W: Workload> World<W> {
    /// Sometimes submits a change, two at once, or an invalid one.
    pub fn propose_change(&mut self) {
        let is_idle = self.clients[0].in_flight.is_empty() && self.clients[0].applied == self.checks.chain.epoch().0;
        if self.changes_left == 0 || !is_idle || !self.rng.percent(30) {
            return;
        }
        let current = self.checks.chain.head().clone();
        if self.rng.percent(30) {
            return self.submit_bad_change(&current);
        }
        let mut submitted = false;
        for _ in 0..self.rng.pick(&[1, 1, 1, 2]) {
            let amendment = self.draw_amendment(&current);
            let signed = self.sign(&current, amendment);
            let (digest, action) = (signed.change.digest(), ClusterAction::Change(Box::new(signed)));
            let ready = self.collect_ready(&current, &action);
            if ready.len() >= current.amended().quorum() {
                self.trace.note(self.now, || format!("the operators submit {action:?}"));
                self.checks.legitimate.insert(digest);
                self.submit(0, ClusterOperation::Apply { action, ready }.encode(), Sent::Change);
                submitted = true;
            }
        }
        self.changes_left -= u64::from(submitted);
    }

    pub fn new_key(&mut self) -> u32 {
        self.next_key += 1;
        self.next_key - 1
    }

    fn draw_amendment(&mut self, current: &Configuration) -> Amendment {
        let members = current.amended().clone();
        let liar =
            self.machines.iter().filter(|machine| machine.lie.is_some()).find_map(|machine| current.replica_with(machine.key));
        let replica = liar.filter(|_| self.rng.percent(30)).unwrap_or(ReplicaId(self.rng.index(members.replica_count()) as u32));
        let key = self.new_key();
        let replace = Amendment::ReplaceReplica { replica, keys: replica_entry(key), address: None };
        match self.rng.below(10) {
            0 | 1 if members.replica_count() < 7 => {
                Amendment::AddReplica { keys: replica_entry(key), address: Address::Configured(ReplicaId(0)) }
            }
            2 | 3 if members.replica_count() > 4 => Amendment::RemoveReplica { replica },
            4 => {
                let (checkpoint_interval, log_window) = (self.rng.pick(&[1, 3, 4, 8]), self.rng.pick(&[16, 24]));
                Amendment::Parameters(Parameters { checkpoint_interval, log_window, ..members.parameters.clone() })
            }
            5 => Amendment::Versions { protocol: current.protocol_version(), service: current.service_version() + 1 },
            6 => {
                let threshold = self.rng.between(1, OPERATORS.into()) as u32;
                Amendment::Operators { add: vec![client_entry(key)], remove: vec![members.operators[0].signing_key], threshold }
            }
            7 | 8 if liar != Some(replica) => {
                let old = members.replicas[replica.0 as usize].signing_key;
                if let Some(machine) = self.machines.iter_mut().find(|machine| machine.key == old && machine.next_secret.is_none())
                {
                    machine.next_secret = Some(replica_key(key));
                }
                replace
            }
            _ => {
                self.checks.reached.extend((liar == Some(replica)).then_some(Situation::LiarEvicted));
                replace
            }
        }
    }

    /// The change with exactly k signatures.
    pub fn sign(&self, current: &Configuration, amendment: Amendment) -> SignedChange {
        self.approve(current, current.propose(amendment))
    }

    fn approve(&self, current: &Configuration, change: Change) -> SignedChange {
        let keys = (FIRST_OPERATOR..FIRST_OPERATOR + OPERATORS).chain(FIRST_NEW_KEY..self.next_key).map(client_key);
        let keys: Vec<SecretKey> = keys.filter(|key| current.is_operator(ClientId(key.public()))).collect();
        SignedChange::new(change, keys.iter().take(current.threshold() as usize))
    }

    /// The signatures of the reachable members that accept the action.
    fn collect_ready(&self, current: &Configuration, action: &ClusterAction) -> SignatureList {
        let accepts = |key: PublicKey| {
            let running = self.reachable(key).and_then(|machine| self.machines[machine].running.as_ref());
            running.is_some_and(|running| running.execution.check_action(action).is_ok())
        };
        let mut ready = self.forge_ready(current, action);
        ready.retain(|(replica, _)| accepts(current.amended().replicas[replica.0 as usize].signing_key));
        ready
    }

    /// The READY signatures of all members, whatever they think of the action.
    pub fn forge_ready(&self, current: &Configuration, action: &ClusterAction) -> SignatureList {
        let sign = |signer: Signer| {
            (signer.replica(), signer.sign(Ready { action: action.digest(), replica: signer.replica() }).signature())
        };
        self.signers(current).into_iter().map(sign).collect()
    }

    /// A signer for each member of an epoch, in the order of their ids.
    pub fn signers(&self, configuration: &Configuration) -> Vec<Signer> {
        let keys = (0..10).chain(FIRST_NEW_KEY..self.next_key).map(replica_key);
        let signer = |key: SecretKey| Some(Signer::new(configuration.replica_with(key.public())?, *configuration.domain(), key));
        let mut signers: Vec<Signer> = keys.filter_map(signer).collect();
        signers.sort_by_key(Signer::replica);
        signers
    }

    fn submit_bad_change(&mut self, current: &Configuration) {
        let (key, members) = (self.new_key(), current.amended().clone());
        let replace = |keys| Amendment::ReplaceReplica { replica: ReplicaId(0), keys, address: None };
        let mut signed = self.sign(current, replace(replica_entry(key)));
        let mut ready_count = members.replica_count();
        let retired =
            current.history().flat_map(|epoch| epoch.amended().replicas.clone()).find(|entry| !members.replicas.contains(entry));
        let reason = match (self.rng.below(7), current.previous(), retired) {
            (0, ..) => {
                signed.approvals.pop();
                "too few operators signed"
            }
            (1, ..) => {
                signed.approvals[0] = SignedChange::new(signed.change.clone(), [&client_key(1)]).approvals[0];
                "a client signed in place of an operator"
            }
            (2, ..) => {
                signed.change.amendment = replace(replica_entry(key + 1000));
                "it was altered after signing"
            }
            (3, Some(previous), _) => {
                signed = self.approve(current, previous.propose(replace(replica_entry(key))));
                "it was written for an earlier epoch"
            }
            (4, _, Some(retired)) => {
                signed = self.sign(current, replace(retired));
                "it brings back a retired key"
            }
            (5, ..) if members.replica_count() == 4 => {
                signed = self.sign(current, Amendment::RemoveReplica { replica: ReplicaId(0) });
                "it leaves three replicas"
            }
            _ => {
                ready_count = members.quorum() - 1;
                "fewer than a quorum were ready"
            }
        };
        let action = ClusterAction::Change(Box::new(signed));
        let ready = self.forge_ready(current, &action).into_iter().take(ready_count).collect();
        self.submit(0, ClusterOperation::Apply { action, ready }.encode(), Sent::BadChange(reason));
    }
}
