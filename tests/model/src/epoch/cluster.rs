//! The constants of the epoch model: both configurations, the keys, the batches and the states that they lead to.

use crate::world::{World, key};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::{
    Amendment, Authenticator, Batch, Blobs, Checkpoint, ClientEntry, ClientId, ClusterAction, ClusterOperation, Epoch, Genesis,
    HandOff, Parameters, Ready, ReplicaEntry, ReplicaId, Request, SequenceNumber, SignatureList, SignedChange, Signer,
    StableCertificate, Timestamp, Verified, View,
};
use pbft_protocol::agreement::{Config, Limits, Timing};
use pbft_protocol::execution::{BatchExecutor, Ordered};
use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
use pbft_samples::first_genesis;
use std::sync::Arc;
use std::time::Duration;

/// The epoch that ends.
pub const OLD: Epoch = Epoch(0);
/// The epoch that begins.
pub const NEW: Epoch = Epoch(1);
/// The last sequence number of the old epoch.
pub const END: SequenceNumber = SequenceNumber(1);

const REPLICAS: u64 = 5;
const LEAVER: u32 = 1;
const STAYER: u32 = 3;
const CLIENT: u64 = 2000;
const OPERATOR: u64 = 2001;

/// The effect of the change on the replica under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It is a backup in both epochs, under different ids.
    Stays,
    /// The change removes it.
    Leaves,
}

/// A service whose state is the concatenation of its operations.
#[derive(Default)]
pub(crate) struct AppendLog(Vec<u8>);

impl Service for AppendLog {
    fn execute(&mut self, _: &Context, operation: &[u8]) -> Vec<u8> {
        self.0.extend_from_slice(operation);
        Vec::new()
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(self.0.clone())
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.0 = chunks.concat();
        Ok(())
    }
}

/// The cluster, and the history on which its other replicas agree.
pub(crate) struct Cluster {
    pub(crate) role: Role,
    /// The key of the replica under test.
    pub(crate) secret: SecretKey,
    pub(crate) config: Config,
    /// The authenticators of the old and the new epoch.
    authenticators: [Authenticator; 2],
    /// The batch with the change.
    pub(crate) change: Verified<Batch>,
    /// The batch that the old epoch commits beyond its end.
    pub(crate) void: Verified<Batch>,
    /// The batch that the new epoch commits first.
    pub(crate) first: Verified<Batch>,
    pub(crate) hand_off: HandOff,
    /// The state digest after `first`.
    pub(crate) state_after_first: Digest,
}

impl Cluster {
    pub(crate) fn new(role: Role) -> Self {
        let secret = key(u64::from(if role == Role::Leaves { LEAVER } else { STAYER }));
        let old = Authenticator::new(Arc::new(genesis()));
        let signers = peers(&old, &secret);
        let action = ClusterAction::Change(Box::new(removal(&old, LEAVER)));
        let ready = |signer: &Signer| {
            (signer.replica(), signer.sign(Ready { action: action.digest(), replica: signer.replica() }).signature())
        };
        let ready = signers.iter().map(ready).collect();
        let change = batch(&old, 1, &ClusterOperation::Apply { action, ready }.encode());
        let (void, first) = (batch(&old, 2, b"void"), batch(&old, 3, b"first"));

        let mut executor = BatchExecutor::new(old.genesis().clone(), AppendLog::default());
        let digest = execute(&mut executor, &change);
        executor.stable(old.verify_stable(certify(&signers, digest)).unwrap());
        let hand_off = executor.hand_off().expect("the change ends the epoch");
        executor.enter_epoch(NEW);
        let state_after_first = execute(&mut executor, &first);

        let new = old.with_chain(old.chain().extend(std::slice::from_ref(&hand_off)).unwrap());
        let config = Config { authenticator: old.clone(), timing: timing(), limits: Limits::default() };
        Self { role, secret, config, authenticators: [old, new], change, void, first, hand_off, state_after_first }
    }

    pub(crate) fn authenticator(&self, epoch: Epoch) -> &Authenticator {
        &self.authenticators[epoch.0 as usize]
    }

    /// The signer of the replica under test in the old epoch.
    pub(crate) fn signer(&self) -> Signer {
        let old = self.authenticator(OLD);
        old.signer(old.chain().head().replica_with(self.secret.public()).unwrap(), self.secret.clone())
    }

    /// The signers of an epoch's other members, by id. The first is the primary.
    pub(crate) fn peers(&self, epoch: Epoch) -> Vec<Signer> {
        peers(self.authenticator(epoch), &self.secret)
    }

    /// A change that the operator has signed, but that the cluster never orders.
    pub(crate) fn unordered_change(&self) -> SignedChange {
        removal(self.authenticator(OLD), 4)
    }
}

fn genesis() -> Genesis {
    let replica = |id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(1000 + id).public() };
    let client = |id| ClientEntry { signing_key: ClientId(key(id).public()), transport_key: key(1000 + id).public() };
    let mut genesis = first_genesis("m", (0..REPLICAS).map(replica).collect());
    genesis.parameters = Parameters { checkpoint_interval: 1, log_window: 4, requests_in_flight: 4, ..Parameters::default() };
    genesis.operators = vec![client(OPERATOR)];
    genesis.clients = vec![client(CLIENT)];
    genesis.check().unwrap();
    genesis
}

/// One step of the clock outlasts the wait for the epoch's last batch, but not the wait for the primary.
fn timing() -> Timing {
    let long = Duration::from_secs(1000);
    Timing { base_timeout: long, max_timeout: long, ..Timing::default() }
}

fn peers(authenticator: &Authenticator, own: &SecretKey) -> Vec<Signer> {
    let signer = |key: SecretKey| Some(authenticator.signer(authenticator.chain().head().replica_with(key.public())?, key));
    (0..REPLICAS).map(key).filter(|key| key.public() != own.public()).filter_map(signer).collect()
}

fn removal(old: &Authenticator, replica: u32) -> SignedChange {
    SignedChange::new(old.chain().head().propose(Amendment::RemoveReplica { replica: ReplicaId(replica) }), [&key(OPERATOR)])
}

fn batch(old: &Authenticator, timestamp: u64, operation: &[u8]) -> Verified<Batch> {
    let client = key(CLIENT);
    let request =
        Request { client: ClientId(client.public()), timestamp: Timestamp(timestamp), operations: Blobs::new(&[operation]) };
    let request = old.verify_requests(vec![old.sign_request(request, &client)]).remove(0).unwrap();
    Batch::of_verified(World::now(0).wall, vec![request])
}

/// Executes the next batch, and returns the state digest.
fn execute(executor: &mut BatchExecutor<AppendLog>, batch: &Verified<Batch>) -> Digest {
    let ordered = Ordered { view: View(0), sequence: executor.executed().next(), body: Some(batch.clone()) };
    executor.execute(&ordered).unwrap().checkpoint.unwrap()
}

/// The certificate of `signers` for a state at the end of the old epoch.
pub fn certify(signers: &[Signer], digest: Digest) -> StableCertificate {
    let sign = |signer: &Signer| {
        (signer.replica(), signer.sign(Checkpoint { sequence: END, digest, replica: signer.replica() }).signature())
    };
    let checkpoints: SignatureList = signers.iter().map(sign).collect();
    StableCertificate { sequence: END, digest, checkpoints }
}
