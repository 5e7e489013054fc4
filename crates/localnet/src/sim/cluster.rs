//! The replicas of a trace, their network and their clock. Messages, journal writes and execution take no time.

use crate::sim::names::list;
use crate::sim::node::{Node, key};
use crate::sim::script::Loss;
use crate::sim::transcript::Transcript;
use pbft_message::{
    Authenticator, ClientEntry, ClientId, Genesis, Message, NEWEST_PROTOCOL, Parameters, Proposal, ReplicaEntry, ReplicaId,
    ServiceParameters, VerifiedMessage,
};
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Config, Limits, Rejection, Timing};
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

/// The wall clock stands still, so that the same requests always make the same batch.
pub const WALL: u64 = 1_700_000_000_000_000;
pub const CLIENT_SEED: u32 = 200;
/// The most messages in one trace, periodic ones included.
const MAX_MESSAGES: usize = 1_000_000;

pub struct Settings {
    pub replicas: u32,
    pub has_fast_path: bool,
    pub checkpoint_interval: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { replicas: 4, has_fast_path: true, checkpoint_interval: Parameters::default().checkpoint_interval }
    }
}

pub struct Cluster {
    pub config: Config,
    pub nodes: Vec<Node>,
    pub losses: Vec<Loss>,
    pub transcript: Transcript,
    time: Duration,
    in_flight: Vec<Envelope>,
    delivered: usize,
}

struct Envelope {
    from: ReplicaId,
    to: ReplicaId,
    message: Message,
}

impl Cluster {
    pub fn new(settings: &Settings) -> Self {
        let genesis = Arc::new(genesis(settings));
        // An idle primary would fill the log with null requests, which no trace is about.
        let timing = Timing { idle_checkpoint: Duration::from_secs(1_000_000), ..Timing::default() };
        let config =
            Config { authenticator: Authenticator::with_memory(genesis.clone(), 1 << 16), timing, limits: Limits::default() };
        let start = Now { monotonic: Duration::ZERO, wall: WALL };
        let nodes = genesis.replica_ids().map(|id| Node::new(id, &config, start)).collect();
        let mut cluster = Self {
            config,
            nodes,
            losses: Vec::new(),
            transcript: Transcript::default(),
            time: Duration::ZERO,
            in_flight: Vec::new(),
            delivered: 0,
        };
        for id in genesis.replica_ids() {
            cluster.settle(id);
        }
        cluster
    }

    pub const fn now(&self) -> Now {
        Now { monotonic: self.time, wall: WALL }
    }

    pub fn members(&self) -> Arc<Genesis> {
        self.config.authenticator.genesis().clone()
    }

    pub fn node(&mut self, id: ReplicaId) -> Result<&mut Node, String> {
        let count = self.nodes.len();
        let missing = || format!("there is no replica {id}: use 0 to {}, or begin the trace with a larger `replicas`", count - 1);
        self.nodes.get_mut(id.0 as usize).ok_or_else(missing)
    }

    pub fn send(&mut self, from: ReplicaId, to: ReplicaId, message: Message) {
        if from != to {
            self.in_flight.push(Envelope { from, to, message });
        }
    }

    /// Carries out all effects of a replica's last input, and describes them.
    pub fn settle(&mut self, id: ReplicaId) -> Vec<String> {
        let (members, now) = (self.members(), self.now());
        let mut lines = Vec::new();
        while let Some(steps) = self.node(id).ok().and_then(|node| node.poll(now)) {
            for action in steps.at_once.iter().chain(&steps.once_durable) {
                match action {
                    Action::Send(to, message) => self.send(id, *to, message.clone()),
                    Action::Broadcast(message) => {
                        self.learn_batch(id, message);
                        members.replica_ids().for_each(|to| self.send(id, to, message.clone()));
                    }
                    _ => {}
                }
            }
            lines.extend(self.transcript.describe(&members, id, &steps));
        }
        lines
    }

    fn learn_batch(&mut self, from: ReplicaId, message: &Message) {
        if matches!(message, Message::PrePrepare { .. })
            && let Ok(VerifiedMessage::PrePrepare { body: Proposal::Valid(batch), .. }) =
                self.config.authenticator.verify_message(from, message.clone())
        {
            self.transcript.names.learn(&batch);
        }
    }

    /// Delivers messages in rounds until none is left. In each round, every replica gets those that were sent in the last one.
    pub fn deliver(&mut self) -> Result<(), String> {
        while !self.in_flight.is_empty() {
            self.delivered += self.in_flight.len();
            if self.delivered > MAX_MESSAGES {
                return Err(format!("the replicas have sent over {MAX_MESSAGES} messages: wait less, or use fewer replicas"));
            }
            let (lost, mut round): (Vec<Envelope>, Vec<Envelope>) =
                take(&mut self.in_flight).into_iter().partition(|envelope| self.is_lost(envelope));
            self.report_losses(lost);
            round.sort_by_key(|envelope| envelope.to);
            for group in self.grouped(round, |envelope| envelope.to) {
                self.receive(group);
            }
        }
        Ok(())
    }

    fn is_lost(&self, envelope: &Envelope) -> bool {
        let is_of_kind = |loss: &Loss| loss.kind == "all" || loss.kind == envelope.message.name();
        self.losses.iter().any(|loss| is_of_kind(loss) && loss.from.contains(envelope.from) && loss.to.contains(envelope.to))
    }

    /// Groups the messages that read the same and have the same `replica`, so that one line describes each group.
    fn grouped(&self, envelopes: Vec<Envelope>, replica: fn(&Envelope) -> ReplicaId) -> Vec<Group> {
        let mut groups: Vec<Group> = Vec::new();
        for envelope in envelopes {
            let (replica, text) = (replica(&envelope), self.transcript.names.message(&envelope.message));
            match groups.iter_mut().find(|group| group.replica == replica && text.is_some() && group.text == text) {
                Some(group) => group.envelopes.push(envelope),
                None => groups.push(Group { replica, text, envelopes: vec![envelope] }),
            }
        }
        groups
    }

    fn report_losses(&mut self, mut lost: Vec<Envelope>) {
        lost.retain(|envelope| self.nodes.get(envelope.to.0 as usize).is_some_and(|node| node.driver.replica.is_some()));
        for Group { replica, text, envelopes } in self.grouped(lost, |envelope| envelope.from) {
            let Some(text) = text else { continue };
            let mut recipients: Vec<ReplicaId> = envelopes.iter().map(|envelope| envelope.to).collect();
            recipients.retain(|to| self.transcript.is_new(replica, format!("lost {text} to {to}")));
            if !recipients.is_empty() {
                self.transcript.write(format!("the network loses {text} from {replica} to {}", list(recipients)), Vec::new());
            }
        }
    }

    fn receive(&mut self, Group { replica, text, envelopes }: Group) {
        let now = self.now();
        let Some(node) = self.nodes.get_mut(replica.0 as usize).filter(|node| node.driver.replica.is_some()) else { return };
        let name = envelopes.first().map(|envelope| envelope.message.name().to_uppercase());
        let senders: BTreeSet<ReplicaId> = envelopes.iter().map(|envelope| envelope.from).collect();
        let rejections: Vec<Option<Rejection>> = envelopes
            .into_iter()
            .map(|envelope| node.driver.receive(&self.config.authenticator, now, envelope.from, envelope.message).err())
            .collect();
        // Later copies of a message that had its effect are of no interest.
        let rejection = if rejections.contains(&None) { None } else { rejections.into_iter().flatten().next() };

        let mut is_new = false;
        if let Some(text) = &text {
            senders.iter().for_each(|from| is_new |= self.transcript.is_new(replica, format!("got {text} from {from}")));
        }
        let mut effects = self.settle(replica);
        if !is_new && effects.is_empty() {
            return;
        }
        if let Some(rejection) = rejection {
            effects.insert(0, format!("does not accept it: {rejection}"));
        }
        let text = text.or(name).unwrap_or_default();
        self.transcript.write(format!("replica {replica} receives {text} from {}", list(senders)), effects);
    }

    /// Lets time pass. Timers expire in order, and the messages of each moment are delivered before the next.
    pub fn wait(&mut self, time: Duration) -> Result<(), String> {
        let end = self.time + time;
        self.deliver()?;
        while let Some(due) = self.next_timeout().filter(|due| *due <= end) {
            self.time = self.time.max(due);
            for id in self.members().replica_ids() {
                self.expire_timers(id);
            }
            self.deliver()?;
        }
        self.time = end;
        Ok(())
    }

    fn next_timeout(&self) -> Option<Duration> {
        self.nodes.iter().filter_map(|node| node.driver.replica.as_ref()?.poll_timeout()).min()
    }

    fn expire_timers(&mut self, id: ReplicaId) {
        let now = self.now();
        let Some(core) = self.node(id).ok().and_then(|node| node.driver.replica.as_mut()) else { return };
        if core.poll_timeout().is_none_or(|due| due > now.monotonic) {
            return;
        }
        let had_suspicion = core.progress().suspicion.is_some();
        core.handle_timeout(now);
        let suspicion = core.progress().suspicion.filter(|_| !had_suspicion);

        let mut effects = Vec::from_iter(suspicion.map(|reason| format!("suspects the primary: {reason}")));
        effects.extend(self.settle(id));
        if !effects.is_empty() {
            self.transcript.write(format!("a timer of replica {id} expires at {} ms", now.monotonic.as_millis()), effects);
        }
    }
}

/// Messages with the same description, all to one replica or all from one.
struct Group {
    replica: ReplicaId,
    text: Option<String>,
    envelopes: Vec<Envelope>,
}

fn genesis(settings: &Settings) -> Genesis {
    let replica = |id| ReplicaEntry { signing_key: key(id).public(), transport_key: key(100 + id).public() };
    let client = ClientEntry { signing_key: ClientId(key(CLIENT_SEED).public()), transport_key: key(CLIENT_SEED + 1).public() };
    let interval = settings.checkpoint_interval;
    let mut genesis = Genesis::new("trace", ServiceParameters::default(), (0..settings.replicas).map(replica).collect());
    // The name holds the versions. With the first version of the store, the recorded digests outlast a release.
    genesis.name = "trace".into();
    genesis.test_network = true;
    genesis.parameters = Parameters { checkpoint_interval: interval, log_window: 4 * interval, ..Parameters::default() };
    genesis.clients = vec![client];
    genesis.set_protocol_version(if settings.has_fast_path { NEWEST_PROTOCOL } else { 1 });
    genesis
}
