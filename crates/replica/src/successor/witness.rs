//! Decides which surviving journals can show that no acknowledged write is lost.
//!
//! A quorum journaled each acknowledged batch before it committed. Any n - quorum + 1 replicas include one of that quorum, so the
//! batch is in one of their journals, if each holds all that its replica wrote. Nothing can prove that condition, but many things
//! disprove it or leave it open. A journal with such a [`Doubt`] still supplies its batches, and is not counted.

use crate::commit_log::CommitLog;
use crate::epoch_log::{EpochCursor, records_in};
use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, Chain, Epoch, Evidence, ReplicaId, SequenceNumber};
use pbft_protocol::agreement::Record;
use pbft_storage::Inspection;
use std::collections::{BTreeMap, BTreeSet};

/// The reason why a journal cannot vouch for all of a replica's votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Doubt {
    /// It is not intact, or is from another cluster.
    #[error("its journal is damaged, incomplete or from another cluster")]
    Damaged,
    /// Nothing shows that its newest segment is the last.
    #[error("an earlier release wrote its journal, which therefore cannot show that its newest segment is the last")]
    EndUnknown,
    /// The replica was a learner, or had halted.
    #[error("the replica had stopped voting")]
    NotVoting,
    /// It holds no votes of the newest epoch.
    #[error("the replica has not voted in the newest epoch")]
    EarlierEpoch,
    /// A certificate in another source has a later vote of the replica.
    #[error("it is an old or truncated copy: another source holds a later vote of the replica")]
    Outdated,
    /// Evidence proves the replica faulty.
    #[error("evidence proves that the replica has lied")]
    Liar,
    /// Another journal of the replica is counted.
    #[error("it is a second copy of the same replica's journal")]
    Duplicate,
}

/// An intact journal of a voting replica.
#[derive(Clone, Copy, Debug)]
pub struct Witness {
    owner: PublicKey,
    epoch: Epoch,
    /// The highest sequence number in the records of that epoch, apart from proposals and prepares.
    reach: SequenceNumber,
    /// The highest sequence number of a prepare in them.
    last_prepare: SequenceNumber,
}

impl Witness {
    /// Judges a journal by itself. `chain` must include its hand-offs.
    pub fn new(journal: &Inspection, records: &[Record], chain: &Chain) -> Result<Self, Doubt> {
        let (owner, mut cursor) = (journal.summary.identity.owner, EpochCursor::default());
        let epoch = records.iter().fold(Epoch(0), |_, record| cursor.advance(record));
        // The journal of a replaced replica holds the hand-off, but nothing after it.
        let last_record = records.iter().rfind(|record| !matches!(record, Record::Stable(_)));
        if matches!(last_record, Some(Record::HandOff(_))) && chain.head().replica_with(owner).is_none() {
            return Err(Doubt::EarlierEpoch);
        }
        if records.iter().any(|record| matches!(record, Record::Learner | Record::Halted(_))) {
            return Err(Doubt::NotVoting);
        }
        if !journal.is_end_recorded {
            return Err(Doubt::EndUnknown);
        }
        let prepared = |record: &Record| if let Record::Prepare(prepare) = record { Some(prepare.sequence) } else { None };
        let last_prepare = records_in(records, epoch).filter_map(prepared).max().unwrap_or_default();
        Ok(Self { owner, epoch, last_prepare, reach: records_in(records, epoch).filter_map(sequence_of).max().unwrap_or_default() })
    }
}

fn sequence_of(record: &Record) -> Option<SequenceNumber> {
    match record {
        Record::Prepared(certificate) => Some(certificate.sequence),
        Record::Commit(commit) => Some(commit.sequence),
        Record::Committed(certificate) => Some(certificate.sequence),
        Record::Checkpoint(checkpoint) => Some(checkpoint.sequence),
        Record::Stable(certificate) => Some(certificate.sequence),
        _ => None,
    }
}

/// Compares each journal with all sources, and returns its replica if it counts. `records` are those of the sources by epoch, and
/// `log` is that of the newest epoch.
pub fn cross_check(
    witnesses: &[Result<Witness, Doubt>],
    chain: &Chain,
    records: &BTreeMap<Epoch, Vec<Record>>,
    log: &CommitLog,
) -> Vec<Result<ReplicaId, Doubt>> {
    let (authenticator, liars) = (Authenticator::for_chain(chain.clone()), proven_liars(chain, records));
    let mut counted = BTreeSet::<ReplicaId>::new();
    let mut check = |witness: Witness| {
        let keys = chain.lineage(witness.owner);
        let replica = keys.last().and_then(|key| chain.head().replica_with(*key));
        let replica = replica.filter(|_| witness.epoch == chain.epoch()).ok_or(Doubt::EarlierEpoch)?;
        if keys.iter().any(|key| liars.contains(key)) {
            return Err(Doubt::Liar);
        }
        let reach = witness.reach.max(chain.start());
        if log.has_vote_above(replica, reach, &authenticator)
            || log.has_fast_commit_above(reach.max(witness.last_prepare), &authenticator)
        {
            return Err(Doubt::Outdated);
        }
        if counted.insert(replica) { Ok(replica) } else { Err(Doubt::Duplicate) }
    };
    witnesses.iter().map(|witness| witness.and_then(&mut check)).collect()
}

/// The signing keys that valid evidence in the records accuses.
fn proven_liars(chain: &Chain, records: &BTreeMap<Epoch, Vec<Record>>) -> BTreeSet<PublicKey> {
    let accused = |epoch: Epoch, evidence: &Evidence| {
        let authenticator = Authenticator::for_chain(chain.up_to(epoch)?);
        let (replica, ..) = authenticator.verify_evidence(evidence.clone()).ok()?.accused();
        Some(authenticator.chain().head().amended().replica(replica)?.signing_key)
    };
    let all = records.iter().flat_map(|(epoch, records)| records.iter().map(move |record| (*epoch, record)));
    all.filter_map(|(epoch, record)| match record {
        Record::Evidence(evidence) => accused(epoch, evidence),
        Record::PastEvidence(epoch, evidence) => accused(*epoch, evidence),
        _ => None,
    })
    .collect()
}
