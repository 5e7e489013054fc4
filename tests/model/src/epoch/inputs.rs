//! The messages that the environment may deliver.

use super::cluster::{Cluster, END, NEW, OLD, certify};
use crate::world::World;
use pbft_crypto::PublicKey;
use pbft_message::{
    Batch, Checkpoint, CheckpointState, Commit, CommitCertificate, Envelope, Epoch, HandOff, Message, PrePrepare, Prepare,
    RecoveryResponse, SequenceNumber, Signed, Signer, View, Votes,
};

/// One or more messages that arrive together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// The old epoch's commit certificate for the change, with its batch.
    ChangeCommitted,
    /// The old primary's proposal beyond the end of the epoch.
    VoidProposed,
    /// The old epoch's commit certificate for that proposal, with its batch.
    VoidCommitted,
    /// Votes for the last checkpoint of the old epoch: a quorum only with the replica's own.
    CheckpointVotes,
    /// The true hand-off.
    HandOff,
    /// Hand-offs with too few signatures, another state, another first view or another change, and the old epoch's proposal and
    /// certificate in frames that name the new epoch.
    Forgeries,
    /// The recovery responses of both epochs. They report no votes, because the model never rolls a disk back (R16).
    RecoveryResponses,
    /// The new primary's first proposal.
    FirstProposed,
    /// The new primary's conflicting proposal for the same sequence number.
    ConflictProposed,
    /// A backup's prepare for the first proposal: enough only with the replica's own.
    FirstPrepared,
    /// The new epoch's commit certificate for the first proposal, with its batch.
    FirstCommitted,
}

/// A message and its sender's key.
pub type Frame = (PublicKey, Envelope);

impl Input {
    /// Every input.
    pub const ALL: [Self; 11] = [
        Self::ChangeCommitted,
        Self::VoidProposed,
        Self::VoidCommitted,
        Self::CheckpointVotes,
        Self::HandOff,
        Self::Forgeries,
        Self::RecoveryResponses,
        Self::FirstProposed,
        Self::ConflictProposed,
        Self::FirstPrepared,
        Self::FirstCommitted,
    ];

    pub(super) fn frames(self, cluster: &Cluster) -> Vec<Frame> {
        let (old, new) = (cluster.peers(OLD), cluster.peers(NEW));
        let quorum = |epoch| cluster.authenticator(epoch).genesis().quorum();
        let void_proposed = || proposal(&old[0], &cluster.void);
        let void_committed = || committed(&old[..quorum(OLD)], END.next(), &cluster.void);
        match self {
            Self::ChangeCommitted => vec![frame(&old[0], OLD, committed(&old[..quorum(OLD)], END, &cluster.change))],
            Self::VoidProposed => vec![frame(&old[0], OLD, void_proposed())],
            Self::VoidCommitted => vec![frame(&old[0], OLD, void_committed())],
            Self::CheckpointVotes => old[..quorum(OLD) - 1].iter().map(|peer| checkpoint_vote(cluster, peer)).collect(),
            Self::HandOff => vec![frame(&old[0], OLD, Message::HandOffs(vec![cluster.hand_off.clone()]))],
            Self::Forgeries => {
                let hand_offs = forged_hand_offs(cluster).map(|forged| frame(&old[0], OLD, Message::HandOffs(vec![forged])));
                let relabelled = [void_proposed(), void_committed()].map(|message| frame(&old[0], NEW, message));
                hand_offs.into_iter().chain(relabelled).collect()
            }
            Self::RecoveryResponses => {
                let response = Message::Witness(Box::new(RecoveryResponse { asked: World::now(0).wall, votes: Votes::default() }));
                let senders = old.iter().map(|peer| (peer, OLD)).chain(new.iter().map(|peer| (peer, NEW)));
                senders.map(|(peer, epoch)| frame(peer, epoch, response.clone())).collect()
            }
            Self::FirstProposed => vec![frame(&new[0], NEW, proposal(&new[0], &cluster.first))],
            Self::ConflictProposed => vec![frame(&new[0], NEW, proposal(&new[0], &cluster.void))],
            Self::FirstPrepared => {
                let header = header(&new[0], &cluster.first);
                let PrePrepare { view, sequence, digest, .. } = *header;
                let prepare = new[1].sign(Prepare { view, sequence, digest, replica: new[1].replica() }).into_inner();
                vec![frame(&new[1], NEW, Message::Prepare { prepare, pre_prepare: header.signature() })]
            }
            Self::FirstCommitted => vec![frame(&new[0], NEW, committed(&new[..quorum(NEW)], END.next(), &cluster.first))],
        }
    }
}

fn frame(sender: &Signer, epoch: Epoch, message: Message) -> Frame {
    (sender.public_key(), Envelope { epoch, message })
}

/// The header that proposes `batch` right after the end of the old epoch.
fn header(primary: &Signer, batch: &Batch) -> Signed<PrePrepare> {
    primary
        .sign(PrePrepare { view: View(0), sequence: END.next(), digest: batch.digest(), replica: primary.replica() })
        .into_inner()
}

fn proposal(primary: &Signer, batch: &Batch) -> Message {
    Message::PrePrepare { header: header(primary, batch), body: batch.bytes().clone() }
}

fn committed(signers: &[Signer], sequence: SequenceNumber, batch: &Batch) -> Message {
    let (view, digest) = (View(0), batch.digest());
    let sign =
        |signer: &Signer| (signer.replica(), signer.sign(Commit { view, sequence, digest, replica: signer.replica() }).signature());
    let certificate = CommitCertificate { view, sequence, digest, commits: signers.iter().map(sign).collect() };
    Message::Committed { certificate, body: batch.bytes().clone() }
}

fn checkpoint_vote(cluster: &Cluster, peer: &Signer) -> Frame {
    let vote = peer.sign(Checkpoint { sequence: END, digest: cluster.hand_off.certificate.digest, replica: peer.replica() });
    frame(peer, OLD, Message::Checkpoint(vote.into_inner()))
}

fn forged_hand_offs(cluster: &Cluster) -> [HandOff; 5] {
    let genuine = || cluster.hand_off.clone();
    let HandOff { state, certificate, .. } = genuine();
    let other_state = CheckpointState { time: state.time + 1, ..state };
    let minority = &cluster.peers(OLD)[1..];
    let mut other_certificate = certificate.clone();
    other_certificate.digest = other_state.digest();
    [
        HandOff { certificate: certify(minority, certificate.digest), ..genuine() },
        HandOff { state: other_state.clone(), ..genuine() },
        HandOff { state: other_state, certificate: other_certificate, ..genuine() },
        HandOff { first_view: View(1), ..genuine() },
        HandOff { change: cluster.unordered_change(), ..genuine() },
    ]
}
