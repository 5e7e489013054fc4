//! The operators' state, and the signatures that they collect for a change.

use crate::genesis::{client_key, replica_key};
use crate::plan::{APPROVERS, Plan};
use pbft_crypto::{Digest, PublicKey, SecretKey};
use pbft_message::{
    Amendment, Change, ClientId, ClusterAction, Configuration, Posting, Ready, SignatureList, SignedChange, Signer,
};
use std::collections::BTreeMap;

/// The ID of the first key that is not in the genesis.
const FIRST_NEW_KEY: u32 = 200;

/// The operators of a run. They know every key, so that they can also forge what replicas sign.
pub struct Operators {
    /// The number of changes that they have yet to submit.
    pub changes_left: u64,
    /// The number of submissions without an answer.
    pub in_flight: u64,
    pub(super) postings: Postings,
    /// The clients of the organisations that were proposed for admission. The next expulsion revokes them.
    pub(super) newcomers_clients: Vec<ClientId>,
    /// The number of replicas in the genesis.
    founders: u32,
    next_key: u32,
}

/// The proposals that the operators have posted.
#[derive(Default)]
pub struct Postings {
    /// Every posting so far, oldest first. A liar remembers them all.
    pub(super) all: Vec<Posting>,
    /// The time of each operator's newest posting of a change that a quorum has shown.
    pub(super) acknowledged: BTreeMap<(ClientId, Digest), u64>,
}

impl Operators {
    pub fn new(plan: &Plan) -> Self {
        Self {
            changes_left: plan.activities.changes,
            in_flight: 0,
            postings: Postings::default(),
            newcomers_clients: Vec::new(),
            founders: plan.replicas,
            next_key: FIRST_NEW_KEY,
        }
    }

    /// The ID of keys that nobody has used.
    pub const fn new_key(&mut self) -> u32 {
        self.next_key += 1;
        self.next_key - 1
    }

    /// The ID of a new replica's keys.
    pub fn id_of_key(&self, key: PublicKey) -> u32 {
        (FIRST_NEW_KEY..self.next_key).find(|id| replica_key(*id).public() == key).expect("the operators made every new key")
    }

    /// The change that makes this amendment, with exactly k signatures.
    pub fn sign(&self, current: &Configuration, amendment: Amendment) -> SignedChange {
        self.approve(current, current.propose(amendment))
    }

    pub fn approve(&self, current: &Configuration, change: Change) -> SignedChange {
        SignedChange::new(change, &self.enough_keys(current))
    }

    /// The keys of exactly k operators.
    pub fn enough_keys(&self, current: &Configuration) -> Vec<SecretKey> {
        self.all_keys(current).into_iter().take(current.threshold() as usize).collect()
    }

    /// The keys of all operators that approve changes.
    pub fn all_keys(&self, current: &Configuration) -> Vec<SecretKey> {
        let keys = APPROVERS.chain(FIRST_NEW_KEY..self.next_key).map(client_key);
        keys.filter(|key| current.is_operator(ClientId(key.public()))).collect()
    }

    /// The READY signatures of all members, whatever they think of the action.
    pub fn sign_ready(&self, current: &Configuration, action: &ClusterAction) -> SignatureList {
        let sign = |signer: Signer| {
            (signer.replica(), signer.sign(Ready { action: action.digest(), replica: signer.replica() }).signature())
        };
        self.signers(current).into_iter().map(sign).collect()
    }

    /// A signer for each member of an epoch, in the order of their ids.
    pub fn signers(&self, configuration: &Configuration) -> Vec<Signer> {
        let keys = (0..self.founders).chain(FIRST_NEW_KEY..self.next_key).map(replica_key);
        let signer = |key: SecretKey| Some(Signer::new(configuration.replica_with(key.public())?, *configuration.domain(), key));
        let mut signers: Vec<Signer> = keys.filter_map(signer).collect();
        signers.sort_by_key(Signer::replica);
        signers
    }
}
