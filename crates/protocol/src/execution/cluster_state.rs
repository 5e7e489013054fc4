//! The part of the replicated state that describes the cluster: its changes, its clients' names (R22) and its [`Safeguards`].
//!
//! It is one chunk after those of the client table. The chunk is absent until the first [`ClusterAction`], so until then every
//! byte of the state is as in release 0.1.0.

use super::client_entry::CLIENT_CHUNKS;
use super::client_table::{ClientTable, client_status, is_in_table};
use super::safeguards::{RequestOrder, Safeguards};
use crate::service::Snapshot;
use pbft_crypto::Digest;
use pbft_message::{
    Approval, Chain, Change, ChangeError, CheckpointState, ClientId, ClusterAction, Configuration, HandOff, OrganisationChange,
    SequenceNumber, SignatureList, SignedChange, StableCertificate, View, codec,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The maximum number of named clients.
const MAX_NAMES: usize = 10_000;

/// The configuration, the change that is about to replace it, and the names.
pub(super) struct ClusterState {
    configuration: Arc<Configuration>,
    stored: Stored,
    safeguards: Safeguards,
    /// The encoding of `stored`, followed by that of `safeguards` unless they are empty. It is `None` until either has changed.
    chunk: Option<Arc<[u8]>>,
    /// Whether the chunk has changed since the last call of `changed_chunk`.
    is_changed: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    /// The changes in effect, oldest first.
    changes: Vec<Change>,
    pending: Option<Pending>,
    /// Sorted by client.
    names: Vec<(ClientId, String)>,
}

/// A change that is ordered, and takes effect after `end`.
#[derive(Serialize, Deserialize)]
struct Pending {
    signed: SignedChange,
    end: SequenceNumber,
    first_view: View,
}

impl ClusterState {
    pub fn new(chain: &Chain) -> Self {
        let (stored, safeguards) = Default::default();
        Self { configuration: chain.head().clone(), stored, safeguards, chunk: None, is_changed: false }
    }

    /// Decodes the chunk of another state of the same cluster. Returns `None` if it is not one.
    pub fn restored(&self, chunk: Option<&Vec<u8>>) -> Option<Self> {
        let (stored, safeguards) = match chunk {
            Some(chunk) => decode_chunk(chunk)?,
            None => Default::default(),
        };
        let mut configuration = self.configuration.clone();
        while let Some(previous) = configuration.previous() {
            configuration = previous.clone();
        }
        for change in &stored.changes {
            configuration = Arc::new(configuration.apply(change).ok()?);
        }
        Some(Self { configuration, stored, safeguards, chunk: chunk.map(|chunk| chunk.as_slice().into()), is_changed: false })
    }

    pub const fn configuration(&self) -> &Arc<Configuration> {
        &self.configuration
    }

    /// The last sequence number of the epoch, once a change is ordered.
    pub fn end(&self) -> Option<SequenceNumber> {
        self.stored.pending.as_ref().map(|pending| pending.end)
    }

    /// The change that is ordered but not yet in effect.
    pub fn pending(&self) -> Option<&Change> {
        self.stored.pending.as_ref().map(|pending| &pending.signed.change)
    }

    /// The configuration digest of a checkpoint. A change is pending at only one checkpoint: the last of the epoch.
    pub fn digest(&self) -> Digest {
        match &self.stored.pending {
            Some(pending) => HandOff::configuration_digest(&pending.signed.change, pending.first_view),
            None => self.configuration.digest(),
        }
    }

    /// The hand-off for the pending change, given the epoch's last state and its certificate.
    pub fn hand_off(&self, state: CheckpointState, certificate: StableCertificate) -> Option<HandOff> {
        let Pending { signed, first_view, .. } = self.stored.pending.as_ref()?;
        Some(HandOff { change: signed.clone(), first_view: *first_view, state, certificate })
    }

    /// Checks an action against the replicated state. Returns the next configuration, if the action is a change.
    pub fn check(&self, action: &ClusterAction, table: &ClientTable) -> Result<Option<Configuration>, ChangeError> {
        match action {
            ClusterAction::Change(signed) => {
                let next = self.configuration.apply_signed(signed)?;
                self.standing(signed.change.digest(), &signed.approvals)?;
                if self.stored.pending.is_some() {
                    return Err(ChangeError::Pending);
                }
                // The operator that leaves could give a client one of the new keys. Execution takes them back.
                if signed.change.amendment.organisation().is_some_and(OrganisationChange::expels_without_policy) {
                    return Ok(Some(next));
                }
                match signed.change.amendment.new_keys().into_iter().find(|key| is_in_table(table, *key)) {
                    Some(key) => Err(ChangeError::KeyInUse(key)),
                    None => Ok(Some(next)),
                }
            }
            ClusterAction::NameClient { client, name } => {
                client_status(table, *client)
                    .and_then(|status| status.transport_key())
                    .ok_or(ChangeError::UnknownClient(*client))?;
                let others = || self.stored.names.iter().filter(|(other, _)| other != client);
                let is_free = others().count() < MAX_NAMES && others().all(|(_, taken)| taken != name);
                if is_free && ClusterAction::is_valid_name(name) { Ok(None) } else { Err(ChangeError::BadName) }
            }
            _ => Err(ChangeError::Unsupported("this build does not know the action: upgrade it".to_owned())),
        }
    }

    /// Records a checked change that is ordered at `sequence`. The epoch ends at the first checkpoint from there on.
    pub fn begin_change(&mut self, signed: SignedChange, next: &Configuration, ready: &SignatureList, sequence: SequenceNumber) {
        let current = self.configuration.amended();
        let end = sequence.0.checked_next_multiple_of(current.parameters.checkpoint_interval).unwrap_or(u64::MAX);
        // The first primary is one that has just answered. Replica 0 may be the newcomer, which is not running yet.
        let staying = ready.iter().find_map(|(replica, _)| next.replica_with(current.replica(*replica)?.signing_key));
        let first_view = View(staying.map_or(0, |replica| replica.0.into()));
        self.stored.pending = Some(Pending { signed, end: SequenceNumber(end), first_view });
        self.encode();
    }

    /// Puts the pending change into effect, and returns it.
    pub fn complete_change(&mut self) -> Option<Change> {
        let change = self.stored.pending.take()?.signed.change;
        self.configuration = Arc::new(self.configuration.apply(&change).ok()?);
        self.stored.changes.push(change.clone());
        self.safeguards.end_epoch();
        self.encode();
        Some(change)
    }

    /// The verified approvals of a change without the withdrawn ones. Fails if too few are left.
    pub fn standing(&self, change: Digest, approvals: &[Approval]) -> Result<Vec<Approval>, ChangeError> {
        self.safeguards.standing(change, approvals, self.configuration.threshold())
    }

    pub const fn safeguards(&self) -> &Safeguards {
        &self.safeguards
    }

    /// Changes the safeguards. While they stay empty, the chunk stays as it is in versions without them.
    pub fn update_safeguards<T>(&mut self, update: impl FnOnce(&mut Safeguards) -> T) -> T {
        let was_empty = self.safeguards.is_empty();
        let result = update(&mut self.safeguards);
        if !was_empty || !self.safeguards.is_empty() {
            self.encode();
        }
        result
    }

    pub fn name(&self, client: ClientId) -> Option<&String> {
        let index = self.stored.names.binary_search_by_key(&client, |(client, _)| *client).ok()?;
        self.stored.names.get(index).map(|(_, name)| name)
    }

    pub fn has_names(&self) -> bool {
        !self.stored.names.is_empty()
    }

    pub fn set_name(&mut self, client: ClientId, name: String) {
        self.stored.names.retain(|(other, _)| *other != client);
        let index = self.stored.names.partition_point(|(other, _)| *other < client);
        self.stored.names.insert(index, (client, name));
        self.encode();
    }

    fn encode(&mut self) {
        let mut chunk = codec::encode(&self.stored);
        if !self.safeguards.is_empty() {
            chunk.extend(codec::encode(&self.safeguards));
        }
        if !self.safeguards.order.is_empty() {
            chunk.extend(codec::encode(&self.safeguards.order));
        }
        self.chunk = Some(chunk.into());
        self.is_changed = true;
    }

    /// The chunk's index, if it has changed since the last call.
    pub fn changed_chunk(&mut self) -> Option<u32> {
        std::mem::take(&mut self.is_changed).then_some(CLIENT_CHUNKS)
    }

    /// The client table's chunks, followed by this one.
    pub fn snapshot(&self, table: &ClientTable) -> Arc<dyn Snapshot> {
        match &self.chunk {
            Some(chunk) => Arc::new(WithClusterChunk { table: table.snapshot(), chunk: chunk.clone() }),
            None => table.snapshot(),
        }
    }
}

fn decode_chunk(chunk: &[u8]) -> Option<(Stored, Safeguards)> {
    if let Ok(stored) = codec::decode(chunk) {
        return Some((stored, Safeguards::default()));
    }
    if let Ok(both) = codec::decode(chunk) {
        return Some(both);
    }
    let (stored, mut safeguards, order): (Stored, Safeguards, RequestOrder) = codec::decode(chunk).ok()?;
    safeguards.order = order;
    Some((stored, safeguards))
}

struct WithClusterChunk {
    table: Arc<dyn Snapshot>,
    chunk: Arc<[u8]>,
}

impl Snapshot for WithClusterChunk {
    fn chunk_count(&self) -> u32 {
        CLIENT_CHUNKS.saturating_add(1)
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        if index == CLIENT_CHUNKS { self.chunk.to_vec() } else { self.table.chunk(index) }
    }
}
