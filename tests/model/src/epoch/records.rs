//! Interns journal records, and runs the real startup recovery on a list of them.

use super::cluster::{AppendLog, Cluster};
use super::votes::{Vote, Votes};
use crate::world::World;
use pbft_message::codec;
use pbft_protocol::agreement::{Record, verify_records};
use pbft_replica::{Recovered, recover};
use pbft_storage::{Identity, Journal, MemoryDisk};

const SEGMENT_BYTES: u64 = 64 << 10;

/// A record's index in [`Records`].
pub type RecordId = u16;

/// All records seen so far, each with the vote that it holds.
#[derive(Default)]
pub(crate) struct Records(Vec<(Record, Option<Vote>)>);

impl Records {
    pub(crate) fn get(&self, id: RecordId) -> &(Record, Option<Vote>) {
        &self.0[usize::from(id)]
    }

    pub(crate) fn intern(&mut self, cluster: &Cluster, votes: &mut Votes, record: Record) -> RecordId {
        let index = self.0.iter().position(|(known, _)| *known == record).unwrap_or_else(|| {
            let vote = votes.in_record(cluster, &record);
            self.0.push((record, vote));
            self.0.len() - 1
        });
        RecordId::try_from(index).unwrap()
    }

    /// Starts the replica from a disk that holds only this journal.
    pub(crate) fn recover(&self, cluster: &Cluster, records: &[RecordId]) -> Recovered<MemoryDisk, AppendLog> {
        let identity = Identity { cluster: cluster.config.authenticator.chain().cluster_id(), owner: cluster.secret.public() };
        let mut journal = Journal::create(MemoryDisk::default(), &identity, &[1; 32], SEGMENT_BYTES).unwrap();
        if !records.is_empty() {
            journal.commit(&records.iter().map(|id| codec::encode(&self.get(*id).0)).collect::<Vec<_>>()).unwrap();
        }
        let disks = (journal.into_disk(), MemoryDisk::default(), MemoryDisk::default());
        recover(disks, &identity, AppendLog::default(), cluster.config.clone(), cluster.signer(), World::now(0), verify_records)
            .expect("every prefix of the journal must recover")
    }
}
