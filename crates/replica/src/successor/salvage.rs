//! Rebuilds the newest state of a lost cluster from the surviving journals and backups.

use super::initial_state::state_root;
use super::votes::SalvagedVotes;
use super::witness::{Doubt, Witness, cross_check};
use crate::backup::{BackupError, InvalidBackup, broken_chain, read_backup, read_records};
use crate::commit_log::{CommitLog, without_withdrawn};
use crate::epoch_log::{EpochCursor, extend_chain, hand_off_in};
use crate::needed_snapshot::NeededSnapshot;
use crate::replay::{ReplayError, replay_batch, sole_certificate};
use crate::snapshots::choose_snapshot;
use pbft_message::{
    Authenticator, Chain, ClientEntry, ClientId, ClientRole, ClientStatus, Epoch, Genesis, ReplicaEntry, ReplicaId, SequenceNumber,
    Succession, codec,
};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::{BatchExecutor, InstalledState, saved_hand_offs};
use pbft_protocol::service::Service;
use pbft_storage::{ChunkFiles, Disk, Identity, Journal, SnapshotError, SnapshotReader, Snapshots, StoredSnapshot, is_snapshot};
use std::collections::BTreeMap;

/// Collects the surviving data of a cluster. No source is trusted: every state and batch needs its signatures.
#[derive(Debug)]
pub struct Salvage {
    chain: Chain,
    newest: Option<InstalledState>,
    /// Whether another source certifies a different state at the sequence number of `newest`.
    is_forked: bool,
    records: BTreeMap<Epoch, Vec<Record>>,
    /// One entry for each data directory.
    witnesses: Vec<Result<Witness, Doubt>>,
    files: Option<ChunkFiles>,
}

/// The rebuilt state.
#[derive(Debug)]
#[non_exhaustive]
pub struct Salvaged<S> {
    /// The service after the last recovered batch.
    pub service: S,
    /// The hand-offs that the sources prove.
    pub chain: Chain,
    /// The authorised clients, without the operators.
    pub clients: Vec<(ClientEntry, ClientRole)>,
    /// The operators of the newest epoch, or those after an executed change of an organisation, with their current transport keys.
    pub operators: Vec<ClientEntry>,
    /// The number of those operators that must sign.
    threshold: u32,
    /// The extent of the recovered state, and of the possible loss.
    pub loss: Loss,
    /// For each call of [`Salvage::add_data`], in order: the reason why that journal is not among [`Loss::journals`], if any.
    pub doubts: Vec<Option<Doubt>>,
    /// The cluster's time at the last recovered batch, in microseconds since 1970.
    pub time: u64,
}

/// The extent of a salvaged state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loss {
    /// The last recovered sequence number.
    pub recovered: SequenceNumber,
    /// The number of recovered batches that are only proven to be prepared or voted for. They may never have been acknowledged.
    pub prepared_only: u64,
    /// The highest sequence number for which any source has a certificate. If it is above `recovered`, those between are lost.
    pub highest_seen: SequenceNumber,
    /// The number of journals of the newest epoch's voting replicas about which there is no [`Doubt`].
    pub journals: usize,
    /// The number of them among which every acknowledged write must appear, provided that they are honest and current.
    pub journals_needed: usize,
    /// Whether the state is the last of its epoch. A later epoch, of which no source knows, may then have accepted writes.
    pub ends_epoch: bool,
}

impl Loss {
    /// Whether the state holds every acknowledged write, provided that the journals are honest and current.
    pub fn is_complete(&self) -> bool {
        self.highest_seen <= self.recovered && self.journals >= self.journals_needed && !self.ends_epoch
    }
}

impl Salvage {
    /// Starts with the lost cluster's genesis and any known hand-offs.
    pub const fn new(chain: Chain) -> Self {
        Self { chain, newest: None, is_forked: false, records: BTreeMap::new(), witnesses: Vec::new(), files: None }
    }

    /// Copies the large chunks of a state that is kept on disk to `files`, so that it need not fit in memory. A chunk that one source
    /// has supplied is not read from another.
    #[must_use]
    pub fn unpacking_into(self, files: Option<&ChunkFiles>) -> Self {
        Self { files: files.cloned(), ..self }
    }

    /// Adds a replica's data directory. The two disks are handles to it.
    ///
    /// An error names a file that is damaged, missing or foreign. What the other files prove is added nevertheless.
    pub fn add_data<D: Disk>(&mut self, (mut journal_disk, snapshot_disk): (D, D)) -> Result<(), BackupError> {
        let read = read_records(&mut journal_disk).and_then(|(journal, records)| {
            self.check_cluster(journal.summary.identity)?;
            self.chain = extend_chain(&self.chain, &records).map_err(|_| broken_chain())?;
            Ok((journal, records))
        });
        let (journal, records) = match read {
            Ok(read) => read,
            Err(error) => {
                self.witnesses.push(Err(Doubt::Damaged));
                self.add_remains(journal_disk, snapshot_disk);
                return Err(error);
            }
        };
        self.witnesses.push(Witness::new(&journal, &records, &self.chain));
        let needed = NeededSnapshot::of(&records);
        self.add_records(records);
        let mut snapshots = Snapshots::of(snapshot_disk, &journal.summary.identity);
        let (snapshot, damaged) =
            choose_snapshot(&mut snapshots, |snapshots, sequence| snapshots.unpack(sequence, self.files.as_ref()))?;
        let found = snapshot.as_ref().map(|snapshot| snapshot.sequence);
        let missing = needed.missing_from(&mut snapshots, journal.is_compacted, found)?;
        snapshot.map(|snapshot| self.add_snapshot(snapshot)).transpose()?;
        damaged.or(missing).map_or(Ok(()), |error| Err(error.into()))
    }

    /// Adds the readable records and the newest valid snapshot of a directory whose journal is not intact.
    fn add_remains<D: Disk>(&mut self, journal_disk: D, snapshot_disk: D) {
        let mut records = Vec::new();
        let owner = Journal::read_remains(journal_disk, |_, bytes| records.extend(codec::decode::<Record>(bytes)));
        if owner.is_ok_and(|owner| self.check_cluster(owner).is_ok()) {
            for hand_off in records.iter().filter_map(hand_off_in) {
                self.chain = self.chain.extend(std::slice::from_ref(hand_off)).unwrap_or_else(|_| self.chain.clone());
            }
            self.add_records(records);
        }
        self.add_snapshots(snapshot_disk);
    }

    /// Adds the newest valid snapshot of a data directory, whichever replica it belongs to. Call it for a damaged directory once
    /// the other sources are added, because they may have supplied the chunks that it lacks.
    pub fn add_snapshots<D: Disk>(&mut self, mut snapshot_disk: D) {
        for file in snapshot_disk.list().unwrap_or_default().iter().rev().filter(|file| is_snapshot(file)) {
            if SnapshotReader::open(&mut snapshot_disk, file).is_ok_and(|reader| self.add_backup(reader).is_ok()) {
                break;
            }
        }
    }

    fn check_cluster(&self, owner: Identity) -> Result<(), SnapshotError> {
        let is_foreign = owner.cluster != self.chain.cluster_id();
        if is_foreign { Err(SnapshotError::Foreign { file: "the journal".to_owned(), found: owner }) } else { Ok(()) }
    }

    fn add_records(&mut self, records: Vec<Record>) {
        let mut cursor = EpochCursor::default();
        for record in without_withdrawn(records) {
            self.records.entry(cursor.advance(&record)).or_default().push(record);
        }
    }

    fn add_snapshot(&mut self, snapshot: StoredSnapshot) -> Result<(), BackupError> {
        self.chain = self.chain.extend(&saved_hand_offs(&snapshot.header)).map_err(|_| broken_chain())?;
        let authenticator = Authenticator::for_chain(self.chain.clone());
        self.offer(InstalledState::from_stored(&snapshot.header, snapshot.chunks, &authenticator)?);
        Ok(())
    }

    /// Adds a backup.
    pub fn add_backup<D: Disk>(&mut self, file: SnapshotReader<D>) -> Result<(), InvalidBackup> {
        let file = file.unpacking_into(self.files.as_ref());
        let (state, contents) = read_backup(file, &Authenticator::for_chain(self.chain.clone()))?;
        self.chain = self.chain.extend(contents.hand_offs()).map_err(|_| broken_chain())?;
        state.into_iter().for_each(|state| self.offer(state));
        self.records.entry(Epoch(contents.hand_offs().len() as u64)).or_default().extend(contents.records());
        Ok(())
    }

    fn offer(&mut self, state: InstalledState) {
        match self.newest.as_ref().map(InstalledState::state) {
            Some(newest) if newest.sequence > state.state().sequence => {}
            Some(newest) if newest.sequence == state.state().sequence => self.is_forked |= newest != state.state(),
            _ => (self.newest, self.is_forked) = (Some(state), false),
        }
    }

    /// Whether any source holds a certified state. If none does, replay starts from the service's initial state.
    pub const fn has_state(&self) -> bool {
        self.newest.is_some()
    }

    /// Installs the newest certified state, and executes each later batch that has a commit certificate or, failing that, the one
    /// that a view change would choose from the prepared certificates and votes. `service` must be in its initial state.
    ///
    /// Fails with a [`ReplayError`] if a replayed state differs from a checkpoint that any source certifies.
    pub fn finish<S: Service>(self, service: S) -> Result<Salvaged<S>, BackupError> {
        let Self { chain, newest, is_forked, records, witnesses, .. } = self;
        let mut executor = BatchExecutor::new(chain.head().genesis().clone(), service);
        newest.map(|state| executor.install(state)).transpose()?;
        let start = executor.local().state;
        if is_forked {
            return Err(ReplayError::Forked(start.sequence).into());
        }
        let (mut prepared_only, mut highest_seen) = (0_u64, chain.start().max(executor.executed()));
        let (mut time, mut doubts) = (start.time, Vec::new());
        for epoch in (chain.after(executor.executed()).epoch().0..=chain.epoch().0).map(Epoch) {
            let Some(authenticator) = chain.up_to(epoch).map(Authenticator::for_chain) else { break };
            let mut log = CommitLog::new(records.get(&epoch).into_iter().flatten(), &authenticator).with_end_of(epoch, &chain);
            if sole_certificate(&log, start.sequence, &authenticator)?.is_some_and(|other| other.digest != start.digest()) {
                return Err(ReplayError::Forked(start.sequence).into());
            }
            let mut counted: Vec<ReplicaId> = Vec::new();
            if epoch == chain.epoch() {
                highest_seen = highest_seen.max(log.highest_certified(&authenticator));
                let checked = cross_check(&witnesses, &chain, &records, &log);
                doubts = checked.iter().map(|journal| journal.err()).collect();
                counted.extend(checked.into_iter().flatten());
            }
            let votes = SalvagedVotes::new(records.get(&epoch).into_iter().flatten(), &authenticator);
            executor.enter_epoch(epoch);
            while executor.configuration().epoch() == epoch && !executor.has_ended_epoch() {
                let next = executor.executed().next();
                let is_committed = log.is_committed(next, &authenticator);
                let committed = log.take_batch(next, &authenticator).map(|batch| batch.ordered());
                let prepared = || votes.choose_batch(&log, next, &counted).filter(|_| !is_committed);
                let Some(ordered) = committed.or_else(prepared) else {
                    break;
                };
                prepared_only = prepared_only.saturating_add((!is_committed).into());
                time = time.max(ordered.body.as_ref().map_or(0, |batch| batch.time()));
                replay_batch(&mut executor, &ordered, &log, &authenticator).map_err(|error| match error {
                    ReplayError::Differs(sequence) if prepared_only > 0 => ReplayError::Uncommitted(sequence),
                    other => other,
                })?;
            }
        }
        // Batches that the newest epoch ordered beyond its end are void, and so are not lost.
        let end = executor.end_of_epoch().filter(|_| executor.configuration() == chain.head());
        let highest_seen = end.map_or(highest_seen, |end| end.min(highest_seen));
        let members = chain.head().amended();
        let journals = doubts.iter().filter(|doubt| doubt.is_none()).count();
        let journals_needed = members.replica_count().saturating_sub(members.quorum()).saturating_add(1);
        let ends_epoch = end.is_some_and(|end| end <= executor.executed());
        let loss = Loss { recovered: executor.executed(), prepared_only, highest_seen, journals, journals_needed, ends_epoch };
        let statuses: BTreeMap<ClientId, ClientStatus> = executor.clients().collect();
        let client = |(signing_key, status): (&ClientId, &ClientStatus)| match *status {
            ClientStatus::Client { transport_key, role } => Some((ClientEntry { signing_key: *signing_key, transport_key }, role)),
            _ => None,
        };
        let operator = |entry: &ClientEntry| {
            let rotated = statuses.get(&entry.signing_key).and_then(ClientStatus::transport_key);
            ClientEntry { transport_key: rotated.unwrap_or(entry.transport_key), ..*entry }
        };
        // The state has the clients and the policy after such a change, so the successor must get its operators too.
        let executed = executor.pending_change().filter(|change| change.amendment.organisation().is_some());
        let next = executed.and_then(|change| chain.head().apply(change).ok());
        let newest = next.as_ref().unwrap_or(chain.head().as_ref());
        let threshold = newest.threshold();
        let operators = newest.amended().operators.iter().map(operator).collect();
        let clients = statuses.iter().filter_map(client).collect();
        executor.cancel_calls();
        Ok(Salvaged { service: executor.into_service(), chain, clients, operators, threshold, loss, doubts, time })
    }
}

impl<S: Service> Salvaged<S> {
    /// The succession to a cluster of these replicas that starts in the service's present state. It keeps the parameters, the
    /// operators, their threshold and the clients that may write; a genesis cannot list read-only ones. It also keeps the
    /// service's version and quota.
    pub fn successor(&self, replicas: Vec<ReplicaEntry>) -> Succession {
        let head = self.chain.head();
        let clients = self.clients.iter().filter(|(_, role)| *role == ClientRole::Write).map(|(entry, _)| entry.clone()).collect();
        let mut successor = Genesis::clone(head.amended());
        successor.replicas = replicas;
        successor.clients = clients;
        successor.operators.clone_from(&self.operators);
        // A change may have lowered the limit below the number of clients, which a genesis must not exceed.
        let listed = successor.clients.len().saturating_add(successor.operators.len());
        successor.parameters.max_clients = successor.parameters.max_clients.max(listed);
        successor.set_threshold(self.threshold);
        successor.set_service_settings(head.service_settings());
        successor.set_initial_state(state_root(&*self.service.snapshot()));
        let (cluster, sequence) = (self.chain.cluster_id(), self.loss.recovered);
        Succession { cluster, epoch: head.epoch(), configuration: head.digest(), sequence, successor }
    }
}
