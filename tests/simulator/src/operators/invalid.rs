//! Submits changes that every replica must refuse, each with one defect. The reference model executes none of them.

use crate::genesis::{client_key, replica_entry};
use crate::world::World;
use pbft_message::{Amendment, ClusterAction, Configuration, ReplicaId, SignedChange};

impl World {
    pub(super) fn submit_invalid_change(&mut self, current: &Configuration) {
        let (key, members) = (self.operators.new_key(), current.amended().clone());
        let replace = |keys| Amendment::ReplaceReplica { replica: ReplicaId(0), keys, address: None };
        let mut signed = self.operators.sign(current, replace(replica_entry(key)));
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
                signed = self.operators.approve(current, previous.propose(replace(replica_entry(key))));
                "it was written for an earlier epoch"
            }
            (4, _, Some(retired)) => {
                signed = self.operators.sign(current, replace(retired));
                "it brings back a retired key"
            }
            (5, ..) if members.replica_count() == 4 => {
                signed = self.operators.sign(current, Amendment::RemoveReplica { replica: ReplicaId(0) });
                "it leaves three replicas"
            }
            _ => {
                ready_count = members.quorum() - 1;
                "fewer than a quorum were ready"
            }
        };
        self.trace.note(self.now, || format!("the operators submit a change although {reason}"));
        let action = ClusterAction::Change(Box::new(signed));
        let ready = self.operators.sign_ready(current, &action).into_iter().take(ready_count).collect();
        self.submit_change(action, ready);
    }
}
