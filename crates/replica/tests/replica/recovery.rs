//! Tests of startup from a journal, the operator's rejoin and repair actions, and the handling of a diverged state (R9, R16).

use pbft_chunkmap::{Bytes, Chunk, Error, StoredChunk};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::*;
use pbft_protocol::Now;
use pbft_protocol::agreement::*;
use pbft_protocol::execution::{BatchExecutor, FrozenState, Ordered};
use pbft_protocol::service::{Context, RestoreError, Service, Snapshot};
use pbft_replica::*;
use pbft_samples::first_genesis;
use pbft_samples::hand_off;
use pbft_storage::{Disk, FetchedChunks, Identity, Journal, MemoryDisk, SnapshotReader};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

const SEGMENT: u64 = 64 << 10;

/// A service whose state is its constructor argument, so that two instances can diverge.
pub struct Salted(pub u8);

impl Service for Salted {
    fn execute(&mut self, _: &Context, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(vec![self.0])
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        self.0 = chunks.concat().first().copied().unwrap_or_default();
        Ok(())
    }
}

pub fn key(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

pub fn genesis() -> Arc<Genesis> {
    let mut genesis = first_genesis(
        "test",
        (0..4).map(|id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(100 + id).public() }).collect(),
    );
    genesis.parameters = Parameters { checkpoint_interval: 4, log_window: 8, ..Parameters::default() };
    genesis.operators = vec![ClientEntry { signing_key: ClientId(key(210).public()), transport_key: key(211).public() }];
    genesis.clients = vec![ClientEntry { signing_key: ClientId(key(200).public()), transport_key: key(201).public() }];
    genesis.set_protocol_version(NEWEST_PROTOCOL);
    Arc::new(genesis)
}

pub fn identity() -> Identity {
    Identity { cluster: genesis().cluster_id(), owner: key(0).public() }
}

/// A stable certificate signed by the three other replicas.
pub fn certified(sequence: SequenceNumber, digest: Digest) -> Verified<StableCertificate> {
    let authenticator = Authenticator::new(genesis());
    let sign = |id: u8| {
        let replica = ReplicaId(u32::from(id));
        authenticator.signer(replica, key(id)).sign(Checkpoint { sequence, digest, replica })
    };
    let votes: Vec<_> = (1..4).map(sign).collect();
    let vote = Checkpoint { sequence, digest, replica: ReplicaId(1) };
    Verified::<StableCertificate>::assemble(&vote, &votes, &genesis()).unwrap()
}

fn execution(salt: u8) -> ExecutionStage<Salted, MemoryDisk> {
    let fetched = FetchedChunks::new(MemoryDisk::default());
    ExecutionStage::new(BatchExecutor::new(genesis(), Salted(salt)), vec![ReplicaId(1)], fetched, 1 << 20)
}

/// Executes up to the first checkpoint. Returns the execution stage, the state digest and the last batch's effects.
pub fn executed(salt: u8) -> (ExecutionStage<Salted, MemoryDisk>, Digest, Vec<ExecutionEffect>) {
    let mut execution = execution(salt);
    let (mut digest, mut last) = (Digest::ZERO, Vec::new());
    for sequence in (1..=4).map(SequenceNumber) {
        last = execution.handle(Duration::ZERO, ExecutorCommand::Execute(Ordered { view: View(0), sequence, body: None })).unwrap();
        for effect in &last {
            if let ExecutionEffect::Tell(FromExecutor::Executed { checkpoint: Some(state), .. }) = effect {
                digest = *state;
            }
        }
    }
    (execution, digest, last)
}

/// The effects of executing up to the first checkpoint after its certificate, for `digest`, has arrived.
fn effects_with_early_certificate(salt: u8, digest: Digest) -> Vec<ExecutionEffect> {
    let mut execution = execution(salt);
    execution.handle(Duration::ZERO, ExecutorCommand::Stable(certified(SequenceNumber(4), digest))).unwrap();
    let execute = |sequence| ExecutorCommand::Execute(Ordered { view: View(0), sequence, body: None });
    (1..=4).flat_map(|sequence| execution.handle(Duration::ZERO, execute(SequenceNumber(sequence))).unwrap()).collect()
}

fn reports_divergence(effects: &[ExecutionEffect]) -> bool {
    let is_report = |effect: &ExecutionEffect| matches!(effect, ExecutionEffect::Tell(FromExecutor::Diverged(SequenceNumber(4))));
    effects.iter().any(is_report)
}

fn diverged(effects: Vec<ExecutionEffect>) -> Option<ExecutionEffect> {
    effects.into_iter().find(|effect| matches!(effect, ExecutionEffect::Diverged { .. }))
}

#[test]
fn r09_a_state_that_differs_from_the_certified_one_is_kept_once() {
    let (_, others, _) = executed(7);
    let (mut execution, own, _) = executed(8);
    assert_ne!(own, others);
    let effects = execution.handle(Duration::ZERO, ExecutorCommand::Stable(certified(SequenceNumber(4), others))).unwrap();
    assert!(reports_divergence(&effects), "the core is notified regardless of its low watermark");
    let Some(ExecutionEffect::Diverged { state, certificate }) = diverged(effects) else {
        panic!("the divergence was not reported")
    };
    assert_eq!((state.state.digest(), certificate.digest), (own, others));

    let mut disk = MemoryDisk::default();
    let owner = Identity { cluster: Digest::ZERO, owner: pbft_crypto::PublicKey::from_bytes([1; 32]) };
    let file = keep_for_forensics(&mut disk, &owner, &state, &certificate).unwrap().unwrap();
    assert_eq!(file, "diverged-00000000000000000004.bin");
    let mut kept = SnapshotReader::open(&mut disk, &file).unwrap();
    assert_eq!(kept.header(), state.header(&certificate, &[]));
    let chunks: Vec<_> = std::iter::from_fn(|| kept.next_chunk().unwrap()).collect();
    assert!(chunks.into_iter().eq(state.chunks()), "all chunks are saved");
    assert_eq!(keep_for_forensics(&mut disk, &owner, &state, &certificate).unwrap(), None);
    assert_eq!([4, 5].map(|purge| discard_forensics(&mut disk, SequenceNumber(purge)).unwrap()), [vec![], vec![file]]);
}

/// A state whose only chunk cannot be read.
#[derive(Debug)]
struct Unreadable;

impl StoredChunk for Unreadable {
    fn read(&self, _: Range<usize>) -> Result<Bytes, Error> {
        self.read_all()
    }

    fn read_all(&self) -> Result<Bytes, Error> {
        Err(Error::Unreadable("bad sector".to_owned()))
    }

    fn digest(&self) -> Digest {
        Digest::ZERO
    }
}

impl Snapshot for Unreadable {
    fn chunk_count(&self) -> u32 {
        1
    }

    fn chunk(&self, _: u32) -> Vec<u8> {
        Vec::new()
    }

    fn stored_chunk(&self, _: u32) -> Option<Chunk> {
        Some(Arc::new(Self))
    }
}

#[test]
fn r09_a_diverged_state_that_cannot_be_read_is_not_kept_with_empty_chunks() {
    let Some(ExecutionEffect::Diverged { state, certificate }) = diverged(effects_with_early_certificate(8, executed(7).1)) else {
        panic!("the divergence was not reported")
    };
    let (mut disk, state) = (MemoryDisk::default(), FrozenState { service: Arc::new(Unreadable), ..state });
    let owner = Identity { cluster: Digest::ZERO, owner: pbft_crypto::PublicKey::from_bytes([1; 32]) };
    let error = keep_for_forensics(&mut disk, &owner, &state, &certificate).unwrap_err();
    assert!(error.to_string().contains("bad sector"), "{error}");
    assert!(!disk.list().unwrap().iter().any(|file| file.ends_with(".bin")));
}

#[test]
fn r09_divergence_is_detected_when_the_certificate_arrives_first() {
    let effects = effects_with_early_certificate(8, executed(7).1);
    assert!(reports_divergence(&effects) && diverged(effects).is_some());
}

#[test]
fn r09_a_state_is_saved_when_its_certificate_arrives_first() {
    let (_, own, _) = executed(7);
    let effects = effects_with_early_certificate(7, own).into_iter();
    let saved = |effect| matches!(effect, ExecutionEffect::Save { certificate, installed: false, .. } if certificate.digest == own);
    assert_eq!(effects.filter_map(|effect| saved(effect).then_some(())).count(), 1);
}

#[test]
fn r09_a_state_that_matches_its_certificate_is_not_reported() {
    let (mut execution, own, effects) = executed(7);
    assert!(diverged(effects).is_none());
    let effects = execution.handle(Duration::ZERO, ExecutorCommand::Stable(certified(SequenceNumber(4), own))).unwrap();
    assert!(diverged(effects).is_none());
}

/// A journal with these records.
pub fn journal(records: &[Record]) -> MemoryDisk {
    let mut journal = Journal::create(MemoryDisk::default(), &identity(), &[1; 32], SEGMENT).unwrap();
    for record in records {
        journal.commit(&[codec::encode(record)]).unwrap();
    }
    journal.into_disk()
}

fn start(disk: &MemoryDisk) -> Result<Replica, RecoveryError> {
    start_with_key(disk, key(0))
}

fn start_with_key(disk: &MemoryDisk, key: SecretKey) -> Result<Replica, RecoveryError> {
    Ok(recovered(disk, key, Salted(7))?.replica)
}

pub fn recovered<S: Service>(disk: &MemoryDisk, key: SecretKey, service: S) -> Result<Recovered<MemoryDisk, S>, RecoveryError> {
    let authenticator = Authenticator::new(genesis());
    let signer = authenticator.signer(ReplicaId(0), key);
    let config = Config { authenticator, timing: Timing::default(), limits: Limits::default() };
    let disks = (disk.clone(), disk.clone(), disk.clone());
    recover(disks, &identity(), service, config, signer, Now::default(), verify_records)
}

#[test]
fn r15_a_record_that_does_not_decode_or_verify_is_named_by_file_and_offset() {
    let location = |disk: &MemoryDisk, number: usize| {
        let mut places = Vec::new();
        Journal::read(disk.clone(), |location, _| places.push(format!("{}, offset {}: ", location.file, location.offset))).unwrap();
        places.remove(number)
    };
    let mut undecodable = Journal::create(MemoryDisk::default(), &identity(), &[1; 32], SEGMENT).unwrap();
    undecodable.commit(&[codec::encode(&Record::Opened(View(1)))]).unwrap();
    undecodable.commit(&[codec::encode(&Record::Learner), vec![0xff; 7], codec::encode(&Record::Learner)]).unwrap();
    let undecodable = undecodable.into_disk();
    let error = start(&undecodable).err().unwrap();
    assert!(
        matches!(error, RecoveryError::Undecodable { .. }) && error.to_string().starts_with(&location(&undecodable, 2)),
        "{error}"
    );
    assert_eq!(start(&undecodable).err().unwrap().to_string(), error.to_string(), "nothing was changed");

    let domain = Authenticator::new(genesis()).domain().to_owned();
    let forged = Signer::new(ReplicaId(0), domain, key(1)).sign(Checkpoint {
        sequence: SequenceNumber(4),
        digest: Digest::ZERO,
        replica: ReplicaId(0),
    });
    let forged = journal(&[Record::Opened(View(1)), Record::Checkpoint(forged.into_inner())]);
    let error = start(&forged).err().unwrap();
    assert!(matches!(error, RecoveryError::Unverified { .. }) && error.to_string().starts_with(&location(&forged, 1)), "{error}");
}

#[test]
fn r16_a_first_start_asks_peers_because_an_empty_journal_may_be_a_stale_copy() {
    let mut replica = start(&journal(&[])).unwrap();
    assert_eq!(replica.non_voting_reason(), Some(NonVotingReason::Recovering));
    assert!(replica.status().asks.is_some());
    let (_, rest) = replica.poll_effects().split();
    assert!(rest.records().is_empty(), "the primary has not opened view 0");
}

#[test]
fn r16_a_learner_starts_as_a_learner_and_asks_no_peer() {
    let disk = create_learner(MemoryDisk::default(), &identity(), &[1; 32], SEGMENT).unwrap().into_disk();
    let replica = start(&disk).unwrap();
    assert_eq!((replica.non_voting_reason(), replica.status().asks), (Some(NonVotingReason::Learner), None));
}

#[test]
fn r16_create_learner_refuses_an_existing_journal() {
    let error = create_learner(journal(&[]), &identity(), &[1; 32], SEGMENT).unwrap_err();
    assert!(matches!(error, RejoinError::Create(_)), "{error}");
}

#[test]
fn r09_only_a_replica_halted_because_of_its_state_is_repaired_and_only_once() {
    let halted = Record::Halted(Alarm::Diverged(SequenceNumber(4)));
    assert!(matches!(repair(journal(&[]), &identity()), Err(RepairError::Healthy)));
    let healed = [halted.clone(), Record::Repair, Record::Repaired];
    assert!(matches!(repair(journal(&healed), &identity()), Err(RepairError::Healthy)));
    assert!(matches!(repair(journal(&[halted.clone(), Record::Repair]), &identity()), Err(RepairError::UnderWay)));
    let rolled_back = Record::Halted(Alarm::RolledBack(ReplicaId(2)));
    assert!(matches!(repair(journal(&[halted.clone(), rolled_back]), &identity()), Err(RepairError::NotOfItsState(_))));
    assert_eq!(repair(journal(std::slice::from_ref(&halted)), &identity()).unwrap(), Alarm::Diverged(SequenceNumber(4)));
    let again = [halted.clone(), Record::Repair, Record::Repaired, halted];
    assert!(repair(journal(&again), &identity()).is_ok(), "it may diverge again");
}

#[test]
fn r22_a_journal_opens_with_new_keys_although_a_commit_of_the_old_epoch_follows_the_hand_off() {
    let (old, end) = (Authenticator::new(genesis()), SequenceNumber(4));
    let quorum = |first_key: u8| (0..3).map(move |index: u8| (ReplicaId(u32::from(index) + 1), key(first_key + index)));
    let keys = ReplicaEntry { signing_key: key(50).public(), transport_key: key(51).public() };
    let rotation = Amendment::ReplaceReplica { replica: ReplicaId(0), keys, address: None };
    let hand_off = Record::HandOff(Box::new(hand_off(old.chain().head(), rotation, end, &key(210), quorum(1))));
    let committed = |first_key| {
        let (view, sequence, digest) = (View(0), end.next(), NULL_DIGEST);
        let sign =
            |(replica, key)| (replica, old.signer(replica, key).sign(Commit { view, sequence, digest, replica }).signature());
        Record::Committed(CommitCertificate { view, sequence, digest, commits: quorum(first_key).map(sign).collect() })
    };
    let start = |records: &[Record]| start_with_key(&journal(records), key(50));
    let expected = start(&[hand_off.clone(), Record::Opened(View(0))]).unwrap();
    assert_eq!(expected.chain().epoch(), Epoch(1));
    assert!(start(&[hand_off.clone(), committed(1), Record::Opened(View(0))]).unwrap() == expected);
    assert!(matches!(start(&[hand_off, committed(60)]), Err(RecoveryError::Unverified { .. })), "a forged record is refused");
}
