//! The readable lines for what the replicas do. Periodic messages and retransmissions appear only if they have an effect.

use crate::sim::names::{Names, lie, list};
use crate::sim::node::Steps;
use pbft_crypto::Digest;
use pbft_message::{Genesis, Message, NULL_DIGEST, ReplicaId, SequenceNumber};
use pbft_protocol::agreement::{Action, Event, Record};
use pbft_protocol::execution::Ordered;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Transcript {
    pub names: Names,
    pub shows_journal: bool,
    lines: Vec<String>,
    /// The lines printed about each replica's messages since it started.
    said: BTreeSet<(ReplicaId, String)>,
    /// The batch that each replica has executed at each sequence number.
    executed: BTreeMap<SequenceNumber, BTreeMap<ReplicaId, Digest>>,
}

impl Transcript {
    pub fn take(&mut self) -> Vec<String> {
        std::mem::take(&mut self.lines)
    }

    /// Writes an event, with its effects below it.
    pub fn write(&mut self, event: String, effects: Vec<String>) {
        self.lines.push(event);
        self.lines.extend(effects.into_iter().map(|effect| format!("  {effect}")));
    }

    /// Whether this is said about the replica for the first time.
    pub fn is_new(&mut self, replica: ReplicaId, text: String) -> bool {
        self.said.insert((replica, text))
    }

    pub fn forget(&mut self, replica: ReplicaId) {
        self.said.retain(|(other, _)| *other != replica);
    }

    /// The batches that a replica has executed, in order.
    pub fn history_of(&self, replica: ReplicaId) -> Vec<&str> {
        self.executed.values().filter_map(|batches| batches.get(&replica)).map(|digest| self.names.of(*digest)).collect()
    }

    pub fn describe(&mut self, members: &Genesis, replica: ReplicaId, steps: &Steps) -> Vec<String> {
        let mut lines: Vec<String> = steps.records.iter().filter_map(|record| self.conclusion(members, record)).collect();
        for action in &steps.at_once {
            lines.extend(self.action(members, replica, action));
        }
        let records: Vec<String> = steps.records.iter().filter_map(|record| self.names.record(record)).collect();
        if self.shows_journal && !records.is_empty() {
            lines.push(format!("writes to its journal: {}", records.join(", ")));
        }
        for action in &steps.once_durable {
            lines.extend(self.action(members, replica, action));
        }
        lines
    }

    fn conclusion(&self, members: &Genesis, record: &Record) -> Option<String> {
        match record {
            Record::Prepared(certificate) => {
                let voters = list(certificate.prepares.iter().map(|(voter, _)| *voter));
                let batch = self.names.of(certificate.digest);
                Some(format!("has prepared {batch} at seq {}: the proposal, and the PREPAREs of {voters}", certificate.sequence))
            }
            Record::Committed(certificate) => {
                let votes = if certificate.is_fast(members) { "PREPAREs" } else { "COMMITs" };
                let voters = list(certificate.commits.iter().map(|(voter, _)| *voter));
                let batch = self.names.of(certificate.digest);
                Some(format!("has committed {batch} at seq {}: the {votes} of {voters}", certificate.sequence))
            }
            _ => None,
        }
    }

    fn action(&mut self, members: &Genesis, replica: ReplicaId, action: &Action) -> Vec<String> {
        match action {
            Action::Broadcast(message) => Vec::from_iter(self.sending(replica, message, "all")),
            Action::Send(to, message) => Vec::from_iter(self.sending(replica, message, &to.to_string())),
            Action::Execute(ordered) => self.execution(members, replica, ordered),
            Action::TransferState(stable) => {
                vec![format!("would fetch the state at seq {}, which traces cannot do", stable.sequence)]
            }
            Action::Tell(event) => Vec::from_iter(describe_event(event)),
            Action::Stable(_) | Action::Answer(..) => Vec::new(),
        }
    }

    fn sending(&mut self, replica: ReplicaId, message: &Message, to: &str) -> Option<String> {
        let message = self.names.message(message)?;
        let was_broadcast = self.said.contains(&(replica, format!("sends {message} to all")));
        let line = format!("sends {message} to {to}");
        (!was_broadcast && self.is_new(replica, line.clone())).then_some(line)
    }

    fn execution(&mut self, members: &Genesis, replica: ReplicaId, ordered: &Ordered) -> Vec<String> {
        let digest = ordered.body.as_ref().map_or(NULL_DIGEST, |batch| batch.digest());
        let (name, sequence) = (self.names.of(digest), ordered.sequence);
        let batches = self.executed.entry(sequence).or_default();
        if batches.insert(replica, digest).is_some() {
            return vec![format!("executes {name} at seq {sequence} again, to rebuild its state")];
        }
        let reply = if digest == NULL_DIGEST { "" } else { ", and replies" };
        let mut lines = vec![format!("executes {name} at seq {sequence}{reply}")];
        let replies = batches.values().filter(|other| **other == digest).count();
        if digest != NULL_DIGEST && replies == members.weak_quorum() {
            lines.push(format!("the client now has {replies} equal replies, and accepts the result of {name}"));
        }
        if let Some((other, batch)) = batches.iter().find(|(_, other)| **other != digest) {
            lines.push(format!("AGREEMENT IS BROKEN: replica {other} has executed {} at seq {sequence}", self.names.of(*batch)));
        }
        lines
    }
}

fn describe_event(event: &Event) -> Option<String> {
    Some(match event {
        Event::ViewChange { view, reason } => format!("stops voting and asks for view {view}: {reason}"),
        Event::ViewEntered { view, primary } => format!("enters view {view}, whose primary is {primary}"),
        Event::StableCheckpoint { sequence } => format!("has a stable checkpoint at seq {sequence}, and drops the log up to it"),
        Event::Evidence { accused, kind } => format!("has proof that replica {accused} {}", lie(*kind)),
        Event::Recovered => "votes again: a quorum knows of no vote that its journal lacks".to_owned(),
        Event::Alarm(alarm) => format!("raises an alarm: {alarm}"),
        _ => return None,
    })
}
