//! Answers the client queries that need no ordering: status reports, evidence, hand-offs and postings.

use crate::pipeline::sender::{MessageSender, ReturnPath};
use crate::shared::epoch_state::EpochState;
use crate::shared::held_evidence::HeldEvidence;
use crate::shared::postings::Postings;
use crate::shared::publisher::Publisher;
use crate::telemetry::inspector::Inspector;
use pbft_message::{Epoch, ReplicaMessage, codec};
use serde::Serialize;
use std::sync::Arc;

/// Answers queries from the shared state, without involving the core.
pub struct Queries {
    pub inspector: Arc<Inspector>,
    pub evidence: Arc<HeldEvidence>,
    pub epoch: Arc<EpochState>,
    pub postings: Publisher<Postings>,
    pub sender: MessageSender,
}

impl Queries {
    /// Sends this replica's status report.
    pub fn report(&self, path: &ReturnPath, query: u64) {
        let report = Box::new(self.inspector.report());
        self.sender.answer_along(path, &ReplicaMessage::Report { query, report });
    }

    /// Sends this replica's link report.
    pub fn links(&self, path: &ReturnPath, query: u64) {
        self.sender.answer_along(path, &ReplicaMessage::Links { query, report: self.inspector.link_report() });
    }

    /// Sends the outcomes of the most recent batches.
    pub fn fast_path(&self, path: &ReturnPath, query: u64) {
        self.sender.answer_along(path, &ReplicaMessage::FastPath { query, report: self.inspector.fast_path_report() });
    }

    /// Sends this replica's timeout report.
    pub fn timeout(&self, path: &ReturnPath, query: u64) {
        let report = self.inspector.timeout_report();
        self.sender.answer_along(path, &ReplicaMessage::Timeout { query, report });
    }

    /// Sends the addresses at which this replica reaches the others. Returns their size in bytes.
    pub fn addresses(&self, path: &ReturnPath, query: u64) -> usize {
        self.send(path, &ReplicaMessage::Addresses { query, addresses: self.inspector.addresses.clone() })
    }

    /// Sends as much of the held evidence as fits in one message. Returns its size in bytes.
    pub fn evidence(&self, path: &ReturnPath, query: u64) -> usize {
        let evidence = self.fitting(&self.evidence.current());
        self.send(path, &ReplicaMessage::Evidence { query, evidence })
    }

    /// Does the same for the evidence from earlier epochs.
    pub fn past_evidence(&self, path: &ReturnPath, query: u64) -> usize {
        let evidence = self.fitting(&self.evidence.past());
        self.send(path, &ReplicaMessage::PastEvidence { query, evidence })
    }

    /// Sends a page of the hand-offs that lead on from `known`. Returns its size in bytes.
    pub fn hand_offs(&self, path: &ReturnPath, query: u64, known: Epoch) -> usize {
        // A retired replica knows of an epoch that it is not in.
        let retired = self.epoch.retired_by();
        let hand_offs = retired.unwrap_or_else(|| self.epoch.roster().chain.clone()).page(known);
        self.send(path, &ReplicaMessage::HandOffs { query, hand_offs })
    }

    /// Sends the saved postings. Returns their size in bytes.
    pub fn postings(&self, path: &ReturnPath, query: u64) -> usize {
        self.send(path, &ReplicaMessage::Postings { query, postings: self.postings.saved() })
    }

    fn send(&self, path: &ReturnPath, message: &ReplicaMessage) -> usize {
        self.sender.answer_along(path, message);
        codec::encoded_size(message)
    }

    fn fitting<T: Clone + Serialize>(&self, pieces: &[T]) -> Vec<T> {
        let mut remaining = self.sender.roster().members().max_message_bytes();
        let fits = |piece: &&T| remaining.checked_sub(codec::encoded_size(piece)).inspect(|left| remaining = *left).is_some();
        pieces.iter().filter(fits).cloned().collect()
    }
}
