//! The signed messages that the splicer has seen, and the valid certificates that they add up to.

use crate::support::{Context, Recent, with_signature};
use pbft_crypto::{Digest, Signature};
use pbft_message::{
    Blob, Body, Checkpoint, Commit, CommitCertificate, Genesis, Message, NULL_DIGEST, NewView, PrePrepare, Prepare,
    PreparedCertificate, ReplicaId, SequenceNumber, SignatureList, Signed, StableCertificate, View, ViewChange,
};
use std::collections::BTreeMap;

/// The number of sequence numbers for which votes are kept.
const KEPT: usize = 128;

type ProposalId = (SequenceNumber, View, Digest);
type Signatures = BTreeMap<ReplicaId, Signature>;

/// Certificates come newest first and list every known signer, which may be more than a valid one has.
pub struct Archive {
    pub context: Context,
    /// The latest proposal with a batch.
    pub proposal: Option<(Signed<PrePrepare>, Blob)>,
    /// The latest new-view.
    pub new_view: Option<Signed<NewView>>,
    /// The latest vote of each type that another replica signed, by message name.
    pub foreign: BTreeMap<&'static str, Message>,
    /// The view changes of other replicas.
    pub view_changes: Recent<View, BTreeMap<ReplicaId, Signed<ViewChange>>>,
    /// The primary's signature and those of the backups.
    prepares: Recent<ProposalId, (Signature, Signatures)>,
    commits: Recent<ProposalId, Signatures>,
    checkpoints: Recent<(SequenceNumber, Digest), Signatures>,
    bodies: Recent<Digest, Blob>,
}

impl Archive {
    pub fn new(context: &Context) -> Self {
        Self {
            context: context.clone(),
            proposal: None,
            new_view: None,
            foreign: BTreeMap::new(),
            view_changes: Recent::new(16),
            prepares: Recent::new(KEPT),
            commits: Recent::new(KEPT),
            checkpoints: Recent::new(KEPT),
            bodies: Recent::new(8),
        }
    }

    pub fn add(&mut self, message: &Message) {
        let signer = match message {
            Message::PrePrepare { header, body } if !body.is_empty() => {
                self.bodies.get_or(header.digest, || body.clone());
                self.proposal = Some((header.clone(), body.clone()));
                header.replica
            }
            Message::Prepare { prepare, pre_prepare } => {
                let Prepare { view, sequence, digest, replica } = **prepare;
                let (_, votes) = self.prepares.get_or((sequence, view, digest), || (*pre_prepare, Signatures::new()));
                votes.insert(replica, prepare.signature());
                replica
            }
            Message::Commit(commit) => {
                let Commit { view, sequence, digest, replica } = **commit;
                self.commits.get_or((sequence, view, digest), Signatures::new).insert(replica, commit.signature());
                replica
            }
            Message::Checkpoint(checkpoint) => {
                let Checkpoint { sequence, digest, replica } = **checkpoint;
                self.checkpoints.get_or((sequence, digest), Signatures::new).insert(replica, checkpoint.signature());
                replica
            }
            Message::ViewChange(change) if change.replica != self.own() => {
                self.view_changes.get_or(change.view, BTreeMap::new).insert(change.replica, change.clone());
                change.replica
            }
            Message::NewView(new_view) => {
                self.new_view = Some(new_view.clone());
                return;
            }
            _ => return,
        };
        if signer != self.own() {
            self.foreign.insert(message.name(), message.clone());
        }
    }

    pub fn prepared(&self) -> impl Iterator<Item = PreparedCertificate> {
        let complete = self.prepares.iter().rev().filter(|(_, (_, votes))| votes.len() >= self.backups());
        complete.map(|(&(sequence, view, digest), (pre_prepare, votes))| PreparedCertificate {
            view,
            sequence,
            digest,
            pre_prepare: *pre_prepare,
            prepares: list(votes),
        })
    }

    /// The commit certificates whose body is known, each with that body.
    pub fn committed(&self) -> impl Iterator<Item = (CommitCertificate, Blob)> {
        let complete = self.commits.iter().rev().filter(|(_, votes)| votes.len() >= self.genesis().quorum());
        complete.filter_map(|(&(sequence, view, digest), votes)| {
            let body = if digest == NULL_DIGEST { Blob::default() } else { self.bodies.get(&digest)?.clone() };
            Some((CommitCertificate { view, sequence, digest, commits: list(votes) }, body))
        })
    }

    pub fn stable(&self) -> impl Iterator<Item = StableCertificate> {
        let complete = self.checkpoints.iter().rev().filter(|(_, votes)| votes.len() >= self.genesis().quorum());
        complete.map(|(&(sequence, digest), votes)| StableCertificate { sequence, digest, checkpoints: list(votes) })
    }

    pub fn genesis(&self) -> &Genesis {
        self.context.authenticator.genesis()
    }

    /// The number of prepares in a valid certificate.
    pub fn backups(&self) -> usize {
        self.genesis().quorum().saturating_sub(1)
    }

    pub const fn own(&self) -> ReplicaId {
        self.context.signer.replica()
    }

    /// The lowest ID that no replica has.
    pub fn stranger(&self) -> ReplicaId {
        ReplicaId(u32::try_from(self.genesis().replica_count()).unwrap_or(u32::MAX))
    }

    /// The first view above `view` in which this replica is the primary.
    pub fn next_led(&self, view: View) -> View {
        let mut later = (view.next().0..=u64::MAX).map(View);
        later.find(|view| self.context.is_primary(*view)).unwrap_or(view)
    }

    pub fn sign<T: Body>(&self, body: T) -> Signed<T> {
        self.context.signer.sign(body).into_inner()
    }

    /// Attaches this replica's valid signature on another message.
    pub fn missign<T: Body>(&self, body: &T) -> Option<Signed<T>> {
        let other = Checkpoint { sequence: SequenceNumber(u64::MAX), digest: NULL_DIGEST, replica: self.own() };
        with_signature(body, self.sign(other).signature())
    }
}

fn list(votes: &Signatures) -> SignatureList {
    votes.iter().map(|(replica, signature)| (*replica, *signature)).collect()
}
