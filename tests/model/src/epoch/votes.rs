//! The replica's signed votes, each attributed to the epoch in which its signature verifies.

use super::cluster::{Cluster, NEW, OLD};
use pbft_crypto::{Digest, Signature, SignedDigest, verify};
use pbft_message::{Body, Epoch, Message, SequenceNumber, Signed, View};
use pbft_protocol::agreement::Record;
use std::collections::HashMap;

/// The message type, view and sequence number for which a replica may sign only one body in an epoch.
type Slot = (u8, View, SequenceNumber);

/// A statement that the replica has signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Vote {
    pub(crate) epoch: Epoch,
    slot: Slot,
    /// The digest that the signature covers.
    digest: Digest,
}

impl Vote {
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        (self.epoch, self.slot) == (other.epoch, other.slot) && self.digest != other.digest
    }
}

/// The votes seen so far, by signature.
#[derive(Default)]
pub(crate) struct Votes(HashMap<Signature, Vote>);

impl Votes {
    pub(crate) fn in_record(&mut self, cluster: &Cluster, record: &Record) -> Option<Vote> {
        match record {
            Record::Prepare(vote) => Some(self.attribute(cluster, vote, vote.view, vote.sequence)),
            Record::Commit(vote) => Some(self.attribute(cluster, vote, vote.view, vote.sequence)),
            Record::Checkpoint(vote) => Some(self.attribute(cluster, vote, View(0), vote.sequence)),
            Record::ViewChange(vote) => Some(self.attribute(cluster, vote, vote.view, SequenceNumber::GENESIS)),
            _ => None,
        }
    }

    pub(crate) fn in_message(&mut self, cluster: &Cluster, message: Message) -> Option<Vote> {
        let record = match message {
            Message::Prepare { prepare, .. } => Record::Prepare(prepare),
            Message::Commit(commit) => Record::Commit(commit),
            Message::Checkpoint(checkpoint) => Record::Checkpoint(checkpoint),
            Message::ViewChange(change) => Record::ViewChange(change),
            _ => return None,
        };
        self.in_record(cluster, &record)
    }

    /// Uses the replica's key and not its id, because a replica that has left has no id in the new epoch.
    fn attribute<T: Body>(&mut self, cluster: &Cluster, signed: &Signed<T>, view: View, sequence: SequenceNumber) -> Vote {
        let signature = signed.signature();
        let in_epoch = |epoch| {
            let digest = signed.digest(cluster.authenticator(epoch).domain());
            verify(&SignedDigest { key: cluster.secret.public(), digest, signature }).ok()?;
            Some(Vote { epoch, slot: (T::TYPE, view, sequence), digest })
        };
        *self
            .0
            .entry(signature)
            .or_insert_with(|| [OLD, NEW].into_iter().find_map(in_epoch).expect("the vote is the replica's own"))
    }
}
