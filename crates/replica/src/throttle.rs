//! Per-peer rate limit on expensive replica messages (R19).

use pbft_message::{Item, Message, Notice, ReplicaId};
use pbft_protocol::Bucket;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time in which a peer earns one token.
const TOKEN_INTERVAL: Duration = Duration::from_millis(5);
/// The bucket's capacity: 640 tokens.
const BURST: Duration = Duration::from_millis(3200);

/// A token bucket per peer, applied before messages are verified.
///
/// View changes, new views and evidence hold hundreds of signatures, and the reply to a body or state request can be megabytes
/// long. A Byzantine peer could send these without limit. A correct peer retransmits any message that is dropped here.
#[derive(Debug, Default)]
pub struct Throttle(BTreeMap<ReplicaId, Bucket>);

/// The token cost of a message. A correct replica stays far below the limit: it requests bodies and state pieces one at a time,
/// and sends a view change five times a second.
const fn cost(message: &Message) -> u32 {
    match message {
        Message::ViewChange(_) | Message::NewView(_) | Message::Evidence(_) => 10,
        Message::HandOffs(_) | Message::FetchHandOffs => 10,
        Message::FetchBody { .. }
        | Message::FetchState(_)
        | Message::State(_)
        | Message::Body(_)
        | Message::Committed { .. }
        | Message::Certified(_)
        | Message::Notice(Notice::Pull(Item::Proposal(..)))
        | Message::Stable(_)
        | Message::Witness(_) => 1,
        _ => 0,
    }
}

impl Throttle {
    /// Whether to accept `message` at monotonic time `now`. An accepted message is charged to its sender.
    pub fn admits(&mut self, from: ReplicaId, message: &Message, now: Duration) -> bool {
        let cost = cost(message);
        cost == 0 || self.0.entry(from).or_default().take(TOKEN_INTERVAL.saturating_mul(cost), BURST, now).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::{Digest, SecretKey};
    use pbft_message::*;

    #[test]
    fn r19_costly_messages_pass_in_a_burst_and_then_at_a_steady_rate_for_each_sender() {
        let domain = Domain { cluster: pbft_crypto::Digest::ZERO, epoch: Epoch(0) };
        let signer = Signer::new(ReplicaId(1), domain, SecretKey::from_seed(&[1; 32]));
        let change = ViewChange { view: View(1), stable: None, prepared: vec![], replica: ReplicaId(1) };
        let costly = Message::ViewChange(signer.sign(change).into_inner());
        let mut throttle = Throttle::default();
        let mut count =
            |from: u32, at: u64| (0..1000).filter(|_| throttle.admits(ReplicaId(from), &costly, Duration::from_millis(at))).count();
        assert_eq!(count(1, 0), 64);
        assert_eq!(count(1, 49), 0);
        assert_eq!(count(1, 500), 10);
        assert_eq!(count(2, 500), 64, "each sender has its own bucket");
        assert_eq!((501..=1000).map(|at| count(2, at)).sum::<usize>(), 10, "a rejected message costs no tokens");
        assert!(throttle.admits(ReplicaId(1), &Message::Suspect { view: View(0) }, Duration::from_millis(500)));
    }

    #[test]
    fn r19_messages_with_many_signatures_cost_ten_tokens_and_votes_cost_none() {
        let domain = Domain { cluster: Digest::ZERO, epoch: Epoch(0) };
        let replica = ReplicaId(1);
        let signer = Signer::new(replica, domain, SecretKey::from_seed(&[1; 32]));
        let (view, sequence, digest) = (View(1), SequenceNumber(1), Digest::ZERO);
        let commit = signer.sign(Commit { view, sequence, digest, replica }).into_inner();
        let change = signer.sign(ViewChange { view, stable: None, prepared: vec![], replica }).into_inner();
        let new_view = signer.sign(NewView { view, view_changes: vec![], pre_prepares: vec![], replica }).into_inner();
        let costs = [
            (Message::Evidence(Evidence::Commits(commit.clone(), commit.clone())), 10),
            (Message::ViewChange(change), 10),
            (Message::NewView(new_view), 10),
            (Message::Witness(Box::new(RecoveryResponse { asked: 0, votes: Votes::default() })), 1),
            (Message::FetchBody { digest }, 1),
            (Message::Body(Blob::default()), 1),
            (Message::FetchState(FetchState::Outline { sequence }), 1),
            (Message::State(StateReply::Gone { sequence, newest: sequence }), 1),
            (Message::Stable(StableCertificate { sequence, digest, checkpoints: vec![] }), 1),
            (
                Message::Committed {
                    certificate: CommitCertificate { view, sequence, digest, commits: vec![] },
                    body: Blob::default(),
                },
                1,
            ),
            (Message::Commit(commit), 0),
            (Message::Heartbeat { view, counter: 0 }, 0),
        ];
        for (message, tokens) in costs {
            assert_eq!(cost(&message), tokens, "{}", message.name());
        }
    }
}
