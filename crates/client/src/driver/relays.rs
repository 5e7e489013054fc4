//! Asks the replicas without a connection through those with one, so that a member that only dials out counts too (R19).

use super::Driver;
use pbft_crypto::PublicKey;
use pbft_message::{ClientMessage, RelayedAnswer, ReplicaId, ReplicaMessage};
use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A replica counts as reached for this long after the sending of the last probe that it answered.
const PROBE_VALIDITY: Duration = Duration::from_secs(5);
/// A probe's query id is this number plus the time of its sending in milliseconds. The handles' ids stay below it.
const FIRST_PROBE_ID: u64 = 1 << 63;

impl Driver {
    /// Sends a query through relays to each replica that is not connected and has not answered.
    pub(super) fn relay(&self, query: u64, message: &ClientMessage, answered: &BTreeSet<ReplicaId>) {
        let members = self.session.chain().head().amended();
        for (replica, to) in members.transport_keys() {
            if self.connections.contains_key(&to) || answered.contains(&replica) {
                continue;
            }
            let Some(relayed) = self.relays.wrap(query, message) else { return };
            let request = ClientMessage::Relay { query, to, relayed };
            for relay in self.choose_relays(&to, members.weak_quorum()) {
                self.send_to_key(&relay, &request);
            }
        }
    }

    /// One of f + 1 relays is correct. It may have no connection to the replica either, so a repetition chooses anew.
    fn choose_relays(&self, to: &PublicKey, count: usize) -> Vec<PublicKey> {
        let now = self.now();
        let mut relays: Vec<PublicKey> = self.connections.keys().copied().collect();
        relays.sort_by_key(|relay| self.relays.secret.hash_one((now, to, relay)));
        relays.truncate(count);
        relays
    }

    /// Handles an answer that a relay attributes to the replica `from`. A wrong signature may be either's fault, and is ignored.
    pub(super) fn on_relayed(&mut self, query: u64, from: PublicKey, answer: &RelayedAnswer) {
        let Some(replica) = self.members.id_of(&from) else { return };
        let verified = |asked: &ClientMessage| self.relays.wrap(query, asked)?.verify(answer, from);
        if let Some(sent_at) = query.checked_sub(FIRST_PROBE_ID).map(Duration::from_millis) {
            let is_newer = self.relays.answered_probes.get(&from).is_none_or(|last| *last < sent_at);
            if is_newer && verified(&ClientMessage::Timeout { query }).is_some() {
                self.relays.answered_probes.insert(from, sent_at);
                self.publish_reach();
            }
            return;
        }
        let pending = self.queries.get(&query).filter(|pending| !pending.answered.contains(&replica));
        let Some(message) = pending.and_then(|pending| verified(&pending.message)) else { return };
        if let ReplicaMessage::HandOffs { hand_offs, .. } = &message {
            self.on_hand_offs(hand_offs);
        }
        self.on_answer(query, replica, message);
    }

    /// Whether the connections are no quorum, but enough for a request's result, which is never relayed.
    fn needs_relays(&self) -> bool {
        let members = self.session.chain().head().amended();
        (members.weak_quorum()..members.quorum()).contains(&self.connections.len())
    }

    pub(super) fn probe_deadline(&self) -> Option<Duration> {
        self.needs_relays().then_some(self.relays.next_probe)
    }

    pub(super) fn probe_if_due(&mut self) {
        let now = self.now();
        if self.probe_deadline().is_none_or(|due| now < due) {
            return;
        }
        self.relays.next_probe = now.saturating_add(PROBE_INTERVAL);
        let query = FIRST_PROBE_ID.saturating_add(u64::try_from(now.as_millis()).unwrap_or_default());
        self.relay(query, &ClientMessage::Timeout { query }, &BTreeSet::new());
        // An earlier answer may have expired.
        self.publish_reach();
    }

    /// The replicas without a connection that count towards a quorum.
    pub(super) fn relayed_replicas(&self) -> BTreeSet<ReplicaId> {
        let mut relayed = BTreeSet::new();
        for (key, sent_at) in &self.relays.answered_probes {
            let is_recent = self.now().saturating_sub(*sent_at) < PROBE_VALIDITY;
            if is_recent && self.needs_relays() && !self.connections.contains_key(key) {
                relayed.extend(self.members.id_of(key));
            }
        }
        relayed
    }
}
