//! The `flooder` strategy: floods peers with requests for data.
//!
//! It sends extra statuses that claim it has nothing, and bursts of hundreds of requests for one batch body.

use crate::support::{Context, rewriting};
use pbft_crypto::Digest;
use pbft_message::{Message, ReplicaId, SequenceNumber, Status, View};
use pbft_protocol::Outbound;
use std::time::Duration;

/// Extra copies sent with each status.
const COPIES: usize = 10;
/// Body requests per burst.
const BURST_SIZE: usize = 800;
/// The pause between bursts.
const BURST_INTERVAL: Duration = Duration::from_secs(3);

pub fn outbound(context: &Context) -> Outbound {
    let victims = context.peers();
    let mut flooder = Flooder { victims, bursts: 0, next_burst: Duration::ZERO, newest: None };
    rewriting(move |now, to, message| flooder.on_send(now.monotonic, to, message))
}

struct Flooder {
    victims: Vec<ReplicaId>,
    bursts: usize,
    next_burst: Duration,
    /// The digest of a recent batch, which the peers hold.
    newest: Option<Digest>,
}

impl Flooder {
    fn on_send(&mut self, now: Duration, to: ReplicaId, message: Message) -> Vec<Message> {
        match message {
            Message::Status(status) => {
                let copies = std::iter::repeat_n(Message::Status(empty_status(&status)), COPIES);
                std::iter::once(Message::Status(status)).chain(copies).chain(self.burst(now, to)).collect()
            }
            Message::Prepare { prepare, pre_prepare } => {
                self.newest = Some(prepare.digest);
                vec![Message::Prepare { prepare, pre_prepare }]
            }
            other => vec![other],
        }
    }

    /// A burst of body requests, if one is due and `to` is the next victim in rotation.
    fn burst(&mut self, now: Duration, to: ReplicaId) -> Vec<Message> {
        let turn = self.bursts.checked_rem(self.victims.len()).and_then(|turn| self.victims.get(turn));
        let (Some(digest), true) = (self.newest, turn == Some(&to) && now >= self.next_burst) else { return Vec::new() };
        (self.bursts, self.next_burst) = (self.bursts.wrapping_add(1), now.saturating_add(BURST_INTERVAL));
        vec![Message::FetchBody { digest }; BURST_SIZE]
    }
}

/// The status of a replica that has nothing.
fn empty_status(status: &Status) -> Status {
    let nothing = SequenceNumber::GENESIS;
    Status {
        view: View(0),
        active: false,
        low_watermark: nothing,
        executed: nothing,
        prepared: Vec::new(),
        committed: Vec::new(),
        ..status.clone()
    }
}
