//! A small cluster with known secret keys, so that the targets can sign as any replica or client.

use pbft_crypto::{Digest, SecretKey, Signature};
use pbft_message::{
    Authenticator, Batch, Blob, Blobs, Checkpoint, ClientEntry, ClientId, Commit, CommitCertificate, Genesis, NEWEST_PROTOCOL,
    NULL_DIGEST, NewView, NewViewPlan, Parameters, PrePrepare, Prepare, PreparedCertificate, ReplicaEntry, ReplicaId, Request,
    SequenceNumber, ServiceSettings, SignatureList, Signed, Signer, StableCertificate, Timestamp, Verified, View, ViewChange,
    sign_request,
};
use pbft_protocol::service::Service;
use pbft_samples::first_genesis;
use pbft_services::kv::KeyValueStore;
use std::sync::{Arc, LazyLock};

/// The checkpoint interval, K.
pub(crate) const CHECKPOINT_INTERVAL: u64 = 4;
/// The distance between the low and high watermarks.
pub(crate) const LOG_WINDOW: u64 = 16;

/// Four replicas and three clients.
pub struct Cluster {
    pub genesis: Arc<Genesis>,
    pub(crate) authenticator: Authenticator,
    signers: Vec<Signer>,
    /// Nine valid batches. They are choices 1 to 9 of [`Cluster::digest`].
    batches: Vec<Verified<Batch>>,
}

static CLUSTER: LazyLock<Cluster> = LazyLock::new(Cluster::new);

/// The shared cluster, built on first use.
pub fn cluster() -> &'static Cluster {
    &CLUSTER
}

pub(crate) fn key(number: u64) -> SecretKey {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    SecretKey::from_seed(&seed)
}

fn client_key(number: u64) -> SecretKey {
    key(200 + number)
}

/// Like the genesis that `pbft testnet` writes, it starts at the newest store and protocol versions.
fn genesis() -> Genesis {
    let replica = |id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(100 + id).public() };
    let client =
        |number| ClientEntry { signing_key: ClientId(client_key(number).public()), transport_key: key(300 + number).public() };
    let mut genesis = first_genesis("fuzz", (0..4).map(replica).collect());
    genesis.parameters = Parameters { checkpoint_interval: CHECKPOINT_INTERVAL, log_window: LOG_WINDOW, ..Parameters::default() };
    genesis.operators = vec![ClientEntry { signing_key: ClientId(key(400).public()), transport_key: key(401).public() }];
    genesis.clients = (0..3).map(client).collect();
    let version = KeyValueStore::new(&genesis.service).max_version();
    genesis.set_service_settings(ServiceSettings { version, ..ServiceSettings::default() });
    genesis.set_protocol_version(NEWEST_PROTOCOL);
    genesis
}

impl Cluster {
    fn new() -> Self {
        let genesis = Arc::new(genesis());
        genesis.check().unwrap();
        let authenticator = Authenticator::new(genesis.clone());
        let domain = *authenticator.domain();
        let signers = (0..4).map(|id| Signer::new(ReplicaId(id), domain, key(u64::from(id)))).collect();
        let mut cluster = Self { genesis, authenticator, signers, batches: Vec::new() };
        cluster.batches = (0..9).map(|number| cluster.batch(number, number, &[(number % 3, 1 + number, 1)])).collect();
        cluster
    }

    pub fn signer(&self, replica: ReplicaId) -> &Signer {
        &self.signers[replica.0 as usize % self.signers.len()]
    }

    pub(crate) fn primary(&self, view: View) -> ReplicaId {
        self.genesis.primary(view)
    }

    pub fn request(&self, client: u64, timestamp: u64, length: usize) -> Signed<Request> {
        let key = client_key(client);
        let operations = Blobs::new(&[vec![b'x'; length]]);
        let request = Request { client: ClientId(key.public()), timestamp: Timestamp(timestamp), operations };
        sign_request(request, self.authenticator.domain(), &key)
    }

    /// A batch of `(client, timestamp, length)` requests. `number` is added to each operation's length.
    pub(crate) fn batch(&self, time: u64, number: u64, requests: &[(u64, u64, usize)]) -> Verified<Batch> {
        let requests =
            requests.iter().map(|(client, timestamp, length)| self.request(*client, *timestamp, *length + number as usize));
        let verified = self.authenticator.verify_requests(requests.collect()).into_iter().map(Result::unwrap).collect();
        Batch::of_verified(time, verified)
    }

    /// The digest of one of the fixed batches. Choice 0 is the null request.
    pub fn digest(&self, choice: usize) -> Digest {
        self.body_batch(choice).map_or(NULL_DIGEST, |batch| batch.digest())
    }

    /// The body that belongs to [`digest`](Self::digest); empty for the null request.
    pub fn body(&self, choice: usize) -> Blob {
        self.body_batch(choice).map(|batch| batch.bytes().clone()).unwrap_or_default()
    }

    fn body_batch(&self, choice: usize) -> Option<&Verified<Batch>> {
        self.batches.get((choice % (self.batches.len() + 1)).checked_sub(1)?)
    }

    /// The pre-prepare of the view's primary.
    pub fn pre_prepare(&self, view: View, sequence: SequenceNumber, digest: Digest) -> Signed<PrePrepare> {
        let replica = self.primary(view);
        self.signer(replica).sign(PrePrepare { view, sequence, digest, replica }).into_inner()
    }

    pub fn prepare(&self, view: View, sequence: SequenceNumber, digest: Digest, replica: ReplicaId) -> Signed<Prepare> {
        self.signer(replica).sign(Prepare { view, sequence, digest, replica }).into_inner()
    }

    pub fn commit(&self, view: View, sequence: SequenceNumber, digest: Digest, replica: ReplicaId) -> Signed<Commit> {
        self.signer(replica).sign(Commit { view, sequence, digest, replica }).into_inner()
    }

    pub fn checkpoint(&self, sequence: SequenceNumber, digest: Digest, replica: ReplicaId) -> Signed<Checkpoint> {
        self.signer(replica).sign(Checkpoint { sequence, digest, replica }).into_inner()
    }

    /// A valid prepared certificate, signed by the primary and two backups.
    pub fn prepared(&self, view: View, sequence: SequenceNumber, digest: Digest) -> PreparedCertificate {
        let pre_prepare = self.pre_prepare(view, sequence, digest).signature();
        let backups = self.genesis.replica_ids().filter(|replica| *replica != self.primary(view));
        let prepares = self.list(backups.take(2), |replica| self.prepare(view, sequence, digest, replica).signature());
        PreparedCertificate { view, sequence, digest, pre_prepare, prepares }
    }

    pub fn committed(&self, view: View, sequence: SequenceNumber, digest: Digest) -> CommitCertificate {
        let commits =
            self.list(self.genesis.replica_ids().take(3), |replica| self.commit(view, sequence, digest, replica).signature());
        CommitCertificate { view, sequence, digest, commits }
    }

    pub fn stable(&self, sequence: SequenceNumber, digest: Digest) -> StableCertificate {
        let checkpoints =
            self.list(self.genesis.replica_ids().take(3), |replica| self.checkpoint(sequence, digest, replica).signature());
        StableCertificate { sequence, digest, checkpoints }
    }

    fn list(&self, signers: impl Iterator<Item = ReplicaId>, sign: impl Fn(ReplicaId) -> Signature) -> SignatureList {
        signers.map(|replica| (replica, sign(replica))).collect()
    }

    pub fn view_change(
        &self,
        view: View,
        stable: Option<StableCertificate>,
        prepared: Vec<PreparedCertificate>,
        replica: ReplicaId,
    ) -> Signed<ViewChange> {
        self.signer(replica).sign(ViewChange { view, stable, prepared, replica }).into_inner()
    }

    /// The NEW-VIEW computed from `view_changes`. It has no pre-prepares if they conflict or exceed the log window.
    pub fn new_view(&self, view: View, view_changes: Vec<Signed<ViewChange>>) -> Signed<NewView> {
        let replica = self.primary(view);
        let proposals = match NewViewPlan::of(view_changes.iter().map(|change| &**change)) {
            Ok(plan) if plan.max.0.saturating_sub(plan.min.0) <= LOG_WINDOW => plan.proposals().collect(),
            _ => Vec::new(),
        };
        let pre_prepares = proposals.into_iter().map(|(sequence, digest)| self.pre_prepare(view, sequence, digest)).collect();
        self.signer(replica).sign(NewView { view, view_changes, pre_prepares, replica }).into_inner()
    }
}
