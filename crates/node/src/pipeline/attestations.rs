//! Carries the clients' queries for attestations from the ingress thread to the executor thread, which signs them (R27).

use crate::pipeline::execution::Execution;
use crate::pipeline::sender::MessageSender;
use crate::shared::core_status::CoreStatus;
use crossbeam_channel::{Receiver, Sender, bounded};
use pbft_crypto::{PublicKey, SecretKey};
use pbft_message::{ReplicaMessage, Reply};
use pbft_network::ConnectionId;
use pbft_replica::{AttestationQuery, Attester, MAX_WAITING_ATTESTATIONS};
use std::sync::Arc;
use std::time::Duration;

/// The executor thread's end. The queries have a queue of their own, so that each is known before its request is executed.
pub struct AttestationServer {
    arrivals: Receiver<AttestationQuery<(ConnectionId, PublicKey)>>,
    attester: Attester<(ConnectionId, PublicKey)>,
    status: Arc<CoreStatus>,
}

impl AttestationServer {
    pub fn new(key: SecretKey, status: Arc<CoreStatus>) -> (Sender<AttestationQuery<(ConnectionId, PublicKey)>>, Self) {
        let (sender, arrivals) = bounded(MAX_WAITING_ATTESTATIONS);
        (sender, Self { arrivals, attester: Attester::new(key), status })
    }

    /// Takes the new queries, and answers those whose requests have run.
    pub fn receive(&mut self, now: Duration, execution: &Execution, sender: &MessageSender) {
        for query in self.arrivals.try_iter().take(self.arrivals.len()) {
            let ((connection, peer), (client, _)) = (query.asker, query.request);
            if execution.may_inspect(peer, client)
                && let Some(answer) = self.attester.handle_query(now, query, execution)
            {
                self.send(connection, &answer, sender);
            }
        }
    }

    /// Answers the queries that wait for these replies.
    pub fn attest(&mut self, now: Duration, replies: &[Reply], execution: &Execution, sender: &MessageSender) {
        for ((connection, peer), answer) in self.attester.handle_replies(now, replies, execution.configuration()) {
            // The first policy may have come while the query waited.
            if matches!(&answer, ReplicaMessage::Attestation { attestation, .. } if execution.may_inspect(peer, attestation.client))
            {
                self.send(connection, &answer, sender);
            }
        }
    }

    /// A halted replica's state may be wrong, so it vouches for nothing.
    fn send(&self, connection: ConnectionId, answer: &ReplicaMessage, sender: &MessageSender) {
        if self.status.current().halted.is_none() {
            sender.answer(connection, answer);
        }
    }
}
