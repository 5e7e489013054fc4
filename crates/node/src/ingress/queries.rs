//! Answers the client queries that need no ordering: status reports and evidence.

use crate::pipeline::sender::MessageSender;
use crate::shared::Shared;
use crate::telemetry::inspector::Inspector;
use pbft_message::{Genesis, ReplicaMessage};
use pbft_network::ConnectionId;
use std::sync::Arc;

/// Answers queries from the shared state, without involving the core.
pub struct Queries {
    pub genesis: Arc<Genesis>,
    pub shared: Arc<Shared>,
    pub inspector: Arc<Inspector>,
    pub sender: MessageSender,
}

impl Queries {
    /// Sends this replica's status report.
    pub fn report(&self, connection: ConnectionId, query: u64) {
        let report = Box::new(self.inspector.report());
        self.sender.answer(connection, &ReplicaMessage::Report { query, report });
    }

    /// Sends this replica's link report.
    pub fn links(&self, connection: ConnectionId, query: u64) {
        self.sender.answer(connection, &ReplicaMessage::Links { query, report: self.inspector.link_report() });
    }

    /// Sends as much of the held evidence as fits in one message. Returns its size in bytes.
    pub fn evidence(&self, connection: ConnectionId, query: u64) -> usize {
        let max = self.genesis.max_message_bytes();
        let mut remaining = max;
        let mut evidence = Vec::new();
        for piece in self.shared.evidence().iter() {
            let Some(left) = remaining.checked_sub(pbft_message::codec::encode(piece).len()) else { continue };
            remaining = left;
            evidence.push(piece.clone());
        }
        self.sender.answer(connection, &ReplicaMessage::Evidence { query, evidence });
        max.saturating_sub(remaining)
    }
}
