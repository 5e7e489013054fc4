//! Answers the client queries that need no ordering: status reports and evidence.

use crate::pipeline::sender::MessageSender;
use crate::shared::Shared;
use crate::telemetry::inspector::Inspector;
use pbft_crypto::Digest;
use pbft_message::{Genesis, ReplicaId, ReplicaMessage, ReplicaReport};
use pbft_network::{Class, ConnectionId};
use pbft_protocol::agreement::NonVotingReason;
use std::sync::Arc;

/// Answers queries from the shared state, without involving the core.
pub struct Queries {
    pub replica: ReplicaId,
    pub genesis: Arc<Genesis>,
    pub shared: Arc<Shared>,
    pub inspector: Arc<Inspector>,
    pub sender: MessageSender,
}

impl Queries {
    /// Sends this replica's status report.
    pub fn report(&self, connection: ConnectionId, query: u64) {
        let report = Box::new(self.own_report());
        self.sender.answer(connection, &ReplicaMessage::Report { query, report });
    }

    fn own_report(&self) -> ReplicaReport {
        let status = self.shared.status().clone();
        let connected = self.sender.endpoint().connected(Class::Replica);
        let peers_up = self.genesis.transport_keys().filter(|(_, key)| connected.contains(key)).map(|(id, _)| id).collect();
        ReplicaReport {
            replica: self.replica,
            pid: std::process::id(),
            version: crate::VERSION.to_owned(),
            view: status.view,
            active: status.active,
            learner: status.non_voting == Some(NonVotingReason::Learner),
            alarm: status.alarm(),
            executed: status.executed,
            stable_checkpoint: status.stable_checkpoint,
            state_root: status.state_root.unwrap_or(Digest::ZERO),
            peers_up,
            view_changes: status.view_changes,
            requests_executed: self.shared.meters.requests_executed.get(),
            evidence: self.shared.evidence().len() as u64,
            disk_full: self.shared.is_disk_full(),
            refused: self.inspector.refused().into_iter().collect(),
            condition: self.inspector.condition(),
        }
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
