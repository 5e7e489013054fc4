//! A fake executor whose state is a hash chain over the executed batches.

use pbft_crypto::Digest;
use pbft_message::{ClientId, Genesis, NULL_DIGEST, Timestamp};
use pbft_protocol::execution::{Ordered, RequestWindow};
use std::collections::BTreeMap;

#[derive(Clone)]
pub struct ChainExecutor {
    pub executed: Vec<Digest>,
    pub state: Digest,
    pub(super) windows: BTreeMap<ClientId, RequestWindow>,
    /// A copy of the executor at each checkpoint.
    pub(super) saved: BTreeMap<u64, Self>,
    /// While set, batches queue up and state transfers do not complete.
    pub stalled: bool,
    pub(super) waiting: Vec<Ordered>,
    pub requests: Vec<(ClientId, Timestamp)>,
}

impl ChainExecutor {
    pub(super) fn new(genesis: &Genesis) -> Self {
        let windows = genesis
            .clients
            .iter()
            .map(|client| (client.signing_key, RequestWindow::new(genesis.parameters.requests_in_flight)))
            .collect();
        Self {
            executed: vec![],
            state: Digest::ZERO,
            windows,
            saved: BTreeMap::new(),
            stalled: false,
            waiting: vec![],
            requests: vec![],
        }
    }

    pub(super) fn execute(&mut self, ordered: &Ordered, interval: u64) -> Option<Digest> {
        assert_eq!(ordered.sequence.0, self.executed.len() as u64 + 1, "execution must have no gaps or repetitions");
        let digest = ordered.body.as_ref().map_or(NULL_DIGEST, |batch| batch.digest());
        self.executed.push(digest);
        self.state = Digest::of("chain", &[self.state.as_bytes(), digest.as_bytes()]);
        for request in ordered.body.iter().flat_map(|batch| batch.requests()) {
            self.windows.get_mut(&request.client).unwrap().insert(request.timestamp);
            self.requests.push((request.client, request.timestamp));
        }
        if !ordered.sequence.0.is_multiple_of(interval) {
            return None;
        }
        let mut saved = std::mem::take(&mut self.saved);
        saved.insert(ordered.sequence.0, self.clone());
        self.saved = saved;
        Some(self.state)
    }
}
