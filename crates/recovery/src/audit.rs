//! Compares replicas' journals offline to find conflicting signed messages.

use crate::data::open_to_read;
use crate::error::Error;
use pbft_admin::diagnosis::evidence::Proof;
use pbft_message::{Authenticator, Chain, Epoch, Genesis, codec};
use pbft_protocol::agreement::Record;
use pbft_replica::{Audit, EpochCursor, NeededSnapshot, read_hand_offs};
use pbft_storage::Journal;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The result of an audit.
#[derive(Debug, Default)]
pub struct Report {
    /// The journals, in the order in which they were given.
    pub journals: Vec<Source>,
    /// The number of distinct signed statements compared.
    pub statements: usize,
    /// The proofs of conflicting messages.
    pub lies: Vec<Proof>,
    /// The replicas that signed two different states for one checkpoint.
    pub diverged: Vec<Divergence>,
}

/// A journal that was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Source {
    /// The directory as it was given.
    pub directory: PathBuf,
    /// `None` if the journal's owner is not a replica of this cluster.
    pub replica: Option<u32>,
    /// The number of records read.
    pub records: u64,
    /// Location and kind of the damage, or `None` if the journal is intact.
    pub damage: Option<String>,
    /// A snapshot that the journal needs is missing or damaged. Snapshots hold no votes, so the audit is complete without it.
    pub warning: Option<String>,
}

/// A checkpoint for which a replica signed two different states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Divergence {
    /// The replica's id.
    pub replica: u32,
    /// The checkpoint's epoch.
    pub epoch: u64,
    /// The checkpoint's sequence number.
    pub sequence: u64,
}

/// Audits the homes or data directories of stopped replicas. Every signature is verified, so an honest replica is never accused.
pub fn audit(genesis: Arc<Genesis>, directories: &[PathBuf]) -> Result<Report, Error> {
    let mut chain = Chain::new(genesis);
    for directory in directories {
        // A damaged or forged journal is reported below.
        let hand_offs = read_hand_offs(open_to_read(directory)?).map(|(_, hand_offs)| hand_offs).unwrap_or_default();
        chain = chain.extend(&hand_offs).unwrap_or(chain);
    }
    // Statements of different epochs never conflict.
    let epochs: Vec<Chain> = (0..=chain.epoch().0).filter_map(|epoch| chain.up_to(Epoch(epoch))).collect();
    let mut audits: Vec<Audit> = epochs.iter().cloned().map(Authenticator::for_chain).map(Audit::new).collect();
    let mut report = Report::default();
    for directory in directories {
        report.journals.push(read(directory, &chain, &mut audits)?);
    }
    report.statements = audits.iter().map(Audit::statements).sum();
    for (audit, chain) in audits.iter().zip(&epochs) {
        for evidence in audit.lies() {
            report.lies.push(Proof { chain: chain.clone(), evidence: evidence.clone() });
        }
        for (replica, sequence) in audit.diverged() {
            report.diverged.push(Divergence { replica: replica.0, epoch: chain.epoch().0, sequence: sequence.0 });
        }
    }
    Ok(report)
}

/// Feeds one journal to the audit. A faulty replica must not be able to block the audit with a bad journal, so damage is only
/// recorded and the records before it are used. Fails only if the directory cannot be opened.
fn read(directory: &Path, chain: &Chain, audits: &mut [Audit]) -> Result<Source, Error> {
    let mut cursor = EpochCursor::default();
    let (mut undecoded, mut records, mut needed) = (None, 0_u64, NeededSnapshot::default());
    let read = Journal::inspect(open_to_read(directory)?, |place, bytes| match codec::decode::<Record>(bytes) {
        Ok(record) => {
            records = records.saturating_add(1);
            needed.read(&record);
            let (epoch, record) = match record {
                Record::PastEvidence(epoch, evidence) => (epoch, Record::Evidence(evidence)),
                record => (cursor.advance(&record), record),
            };
            audits.get_mut(usize::try_from(epoch.0).unwrap_or(usize::MAX)).into_iter().for_each(|audit| audit.read(record.clone()));
        }
        Err(_) => drop(undecoded.get_or_insert_with(|| format!("{}, offset {}", place.file, place.offset))),
    });
    let journal = match read {
        Ok(journal) => journal,
        Err(error) => {
            let damage = Some(error.to_string());
            return Ok(Source { directory: directory.to_owned(), replica: None, records, damage, warning: None });
        }
    };
    let warning = needed.check(open_to_read(directory)?, &journal).err().map(|error| error.to_string());
    let summary = journal.summary;
    let foreign = (summary.identity.cluster != chain.cluster_id())
        .then(|| format!("this journal is from another cluster and was ignored: it belongs to {}", summary.identity));
    let undecoded = undecoded.map(|at| format!("{at}: the record does not decode; it was written by another version, or altered"));
    let damage = foreign.or(undecoded);
    let owner = chain.head().history().find_map(|configuration| configuration.replica_with(summary.identity.owner));
    Ok(Source { directory: directory.to_owned(), replica: owner.map(|id| id.0), records, damage, warning })
}
