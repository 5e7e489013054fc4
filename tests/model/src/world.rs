//! The constants of every model: the cluster, its keys, the two values and the timers.

use pbft_crypto::SecretKey;
use pbft_message::{
    Authenticator, Batch, Blobs, ClientEntry, ClientId, NULL_DIGEST, Parameters, ReplicaEntry, ReplicaId, Request, Signed, Signer,
    Timestamp, Verified, View, sign_request,
};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Config, Limits, Timing};
use pbft_protocol::execution::RequestWindow;
use pbft_samples::first_genesis;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Number of replicas.
pub const REPLICAS: u32 = 4;

/// The clock's step: the timeout for suspecting the primary.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The time that passes when timers expire. It exceeds the longest term that a model can reach.
const TIME_STEP: Duration = Duration::from_secs(100);
/// An interval long enough to disable a timer.
const NEVER: Duration = Duration::from_secs(1_000_000_000);
const START: Duration = Duration::from_secs(1000);
const WALL: u64 = 1_700_000_000_000_000;

/// The cluster and its client's two requests.
pub(crate) struct World {
    pub(crate) authenticator: Authenticator,
    pub(crate) config: Config,
    /// The two values: batches of one request each.
    pub(crate) values: [Verified<Batch>; 2],
    pub(crate) requests: [Verified<Signed<Request>>; 2],
}

pub fn key(number: u64) -> SecretKey {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    SecretKey::from_seed(&seed)
}

impl World {
    pub(crate) fn new(protocol_version: u16) -> Self {
        let entry = |id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(1000 + id).public() };
        let client = ClientEntry { signing_key: ClientId(key(2000).public()), transport_key: key(3000).public() };
        let mut genesis = first_genesis("m", (0..u64::from(REPLICAS)).map(entry).collect());
        genesis.parameters = Parameters { checkpoint_interval: 4, log_window: 8, requests_in_flight: 4, ..Parameters::default() };
        genesis.clients = vec![client];
        genesis.set_protocol_version(protocol_version);
        genesis.check().unwrap();
        let authenticator = Authenticator::new(Arc::new(genesis));
        let timing = Timing {
            base_timeout: TIMEOUT,
            max_timeout: TIMEOUT,
            heartbeat: NEVER,
            status: NEVER,
            idle_status: NEVER,
            resend: NEVER,
            fetch: NEVER,
            idle_checkpoint: NEVER,
            ..Timing::default()
        };
        let config = Config { authenticator: authenticator.clone(), timing, limits: Limits::default() };
        let requests = [1, 2].map(|timestamp| request(&authenticator, timestamp));
        let values = requests.clone().map(|request| Batch::of_verified(WALL, vec![request]));
        Self { authenticator, config, values, requests }
    }

    pub(crate) fn signer(&self, replica: u32) -> Signer {
        Signer::new(ReplicaId(replica), *self.authenticator.domain(), key(u64::from(replica)))
    }

    pub(crate) fn primary(&self, view: View) -> u32 {
        self.authenticator.genesis().primary(view).0
    }

    pub(crate) fn has_fast_path(&self) -> bool {
        self.authenticator.genesis().has_fast_path()
    }

    pub(crate) fn quorum(&self) -> usize {
        self.authenticator.genesis().quorum()
    }

    /// The time at a replica after `expired` timeouts.
    pub(crate) fn now(expired: u8) -> Now {
        Now { monotonic: START + TIME_STEP * u32::from(expired), wall: WALL }
    }

    /// The clients' request windows at genesis.
    pub(crate) fn windows(&self) -> BTreeMap<ClientId, RequestWindow> {
        let genesis = self.authenticator.genesis();
        let window = || RequestWindow::new(genesis.parameters.requests_in_flight);
        genesis.clients.iter().map(|client| (client.signing_key, window())).collect()
    }

    /// A readable name for a digest: `d1`, `d2`, `null` or its short form.
    pub(crate) fn name(&self, digest: &pbft_crypto::Digest) -> String {
        let known = self.values.iter().position(|value| value.digest() == *digest);
        match known {
            Some(index) => format!("d{}", index + 1),
            None if *digest == NULL_DIGEST => "null".to_owned(),
            None => digest.short(),
        }
    }
}

fn request(authenticator: &Authenticator, timestamp: u64) -> Verified<Signed<Request>> {
    let client = key(2000);
    let request = Request { client: ClientId(client.public()), timestamp: Timestamp(timestamp), operations: Blobs::new(&[b"x"]) };
    let signed = sign_request(request, authenticator.domain(), &client);
    authenticator.verify_requests(vec![signed]).pop().unwrap().unwrap()
}
