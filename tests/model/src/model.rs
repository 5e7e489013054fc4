//! The model's states and transitions.

use crate::adversary;
use crate::node::{Context, Event, Node};
use crate::scenario::{Lies, Scenario};
use crate::table::{MessageId, Table};
use crate::world::{REPLICAS, World};
use std::collections::{BTreeMap, HashMap};
use std::fmt::{Debug, Write};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};

/// An interned state of one correct replica. Equal nodes have the same `number`.
#[derive(Clone)]
pub struct InternedNode {
    number: u32,
    node: Arc<Node>,
}

/// Sender, recipient (`None` for any) and message.
type Sent = (u32, Option<u32>, MessageId);

/// A global state: the state of every correct replica, in ID order. The network's content is derived from it: all
/// messages that correct replicas have sent and all that Byzantine replicas could send.
pub type State = Vec<InternedNode>;

/// A transition: one event at one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The replica.
    pub(crate) replica: u32,
    /// The event.
    pub(crate) happening: Event,
}

/// The model of a scenario.
pub struct PbftModel {
    pub(crate) scenario: Scenario,
    pub(crate) world: World,
    cache: Mutex<Cache>,
    initial: State,
    /// Number of states examined.
    pub(crate) examined: AtomicUsize,
}

/// Interned messages and nodes, and memoised transitions. The core is deterministic, so each is computed only once.
#[derive(Default)]
struct Cache {
    table: Table,
    nodes: HashMap<u64, Vec<InternedNode>>,
    count: u32,
    steps: HashMap<(u32, Event), Option<InternedNode>>,
    lies: BTreeMap<Vec<MessageId>, Arc<Vec<MessageId>>>,
}

impl InternedNode {
    pub(crate) fn node(&self) -> &Node {
        &self.node
    }
}

impl PartialEq for InternedNode {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for InternedNode {}

impl Hash for InternedNode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.number.hash(state);
    }
}

impl Debug for InternedNode {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "replica {} in its state {}", self.node.id, self.number)
    }
}

/// Hashes `Debug` output. The hash only selects candidates; equality decides whether two nodes are the same.
struct DebugHasher(DefaultHasher);

impl Write for DebugHasher {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

impl Cache {
    fn intern(&mut self, node: Node) -> InternedNode {
        let mut hasher = DebugHasher(DefaultHasher::new());
        let facts = (&node.sent, &node.executed, node.timeouts, &node.promises, node.memory.journal.len(), node.crashed);
        write!(hasher, "{facts:?} {:?} {:?}", node.memory.replica, node.memory.pending).unwrap();
        let candidates = self.nodes.entry(hasher.0.finish()).or_default();
        if let Some(known) = candidates.iter().find(|known| *known.node == node) {
            return known.clone();
        }
        let local = InternedNode { number: self.count, node: Arc::new(node) };
        self.count += 1;
        candidates.push(local.clone());
        local
    }
}

impl PbftModel {
    /// The model of a scenario, from genesis, in protocol version 1.
    pub fn new(scenario: Scenario) -> Self {
        Self::with_protocol(scenario, 1)
    }

    /// The same in any protocol version.
    pub fn with_protocol(scenario: Scenario, version: u16) -> Self {
        let mut model = Self {
            scenario,
            world: World::new(version),
            cache: Mutex::new(Cache::default()),
            initial: Vec::new(),
            examined: AtomicUsize::new(0),
        };
        let correct = (0..REPLICAS).filter(|id| !model.scenario.byzantine.contains(id));
        model.initial = correct
            .map(|id| {
                let mut cache = model.cache();
                let context = &mut Context { world: &model.world, scenario: &model.scenario, table: &mut cache.table };
                let node = Node::new(id, context);
                cache.intern(node)
            })
            .collect();
        model
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap()
    }

    /// Replaces the set of messages that Byzantine replicas may send from here on.
    pub fn lies(mut self, lies: Lies) -> Self {
        self.scenario.lies = lies;
        self.cache().lies.clear();
        self
    }

    pub(crate) fn initial(&self) -> &State {
        &self.initial
    }

    pub(crate) fn set_initial(&mut self, state: State) {
        self.initial = state;
    }

    /// Number of distinct single-replica states seen so far.
    pub(crate) fn local_states(&self) -> u32 {
        self.cache().count
    }

    /// The state after `step`, or `None` if the step is impossible or changes nothing.
    pub(crate) fn after(&self, state: &State, step: Step) -> Option<State> {
        let position = state.iter().position(|local| local.node.id == step.replica)?;
        let local = &state[position];
        let mut cache = self.cache();
        let key = (local.number, step.happening);
        let known = cache.steps.get(&key).cloned();
        let next = known.unwrap_or_else(|| {
            let context = &mut Context { world: &self.world, scenario: &self.scenario, table: &mut cache.table };
            let next = local.node.step(step.happening, context);
            let next = next.filter(|node| *node != *local.node).map(|node| cache.intern(node));
            cache.steps.insert(key, next.clone());
            next
        })?;
        let mut state = state.clone();
        state[position] = next;
        Some(state)
    }

    /// Appends all candidate steps from `state`, in a deterministic order.
    pub(crate) fn steps(&self, state: &State, steps: &mut Vec<Step>) {
        let (byzantine, sent) = self.network(state);
        for local in state {
            let node = &*local.node;
            let replica = node.id;
            if node.memory.replica.is_none() {
                steps.push(Step { replica, happening: Event::Recover });
                continue;
            }
            let delivered = sent.iter().filter(|(from, to, _)| *from != replica && to.is_none_or(|to| to == replica));
            let ids = byzantine.iter().copied().chain(delivered.map(|(.., id)| *id));
            steps.extend(ids.map(|id| Step { replica, happening: Event::Deliver(id) }));
            if !node.memory.pending.is_empty() {
                steps.push(Step { replica, happening: Event::Durable });
            }
            if node.timeouts < self.scenario.timeouts {
                steps.push(Step { replica, happening: Event::Timeout });
            }
            if node.may_crash {
                let durable = 0..=node.pending_records();
                steps.extend(durable.map(|durable| Step { replica, happening: Event::Crash(durable) }));
            }
        }
    }

    /// The messages that Byzantine replicas could send, and those that correct replicas have sent.
    fn network(&self, state: &State) -> (Arc<Vec<MessageId>>, Vec<Sent>) {
        let mut cache = self.cache();
        let ids: Vec<MessageId> = state.iter().flat_map(|local| local.node.sent.iter().copied()).collect();
        let sent = ids.iter().map(|id| {
            let entry = cache.table.get(*id);
            (entry.from, entry.to, *id)
        });
        let sent: Vec<_> = sent.collect();
        let observed: Vec<MessageId> = ids.into_iter().filter(|id| adversary::learns_from(&cache.table.get(*id).message)).collect();
        let byzantine = cache.lies.get(&observed).cloned();
        let byzantine = byzantine.unwrap_or_else(|| {
            let byzantine = Arc::new(adversary::lies(&self.world, &self.scenario, &mut cache.table, &observed));
            cache.lies.insert(observed, byzantine.clone());
            byzantine
        });
        (byzantine, sent)
    }

    /// The messages that could arrive now.
    pub(crate) fn deliverable(&self, state: &State) -> Vec<MessageId> {
        let (byzantine, sent) = self.network(state);
        byzantine.iter().copied().chain(sent.into_iter().map(|(.., id)| id)).collect()
    }

    /// Calls `inspect` on the table entry of a message.
    pub(crate) fn inspect<R>(&self, id: MessageId, inspect: impl FnOnce(&crate::table::Entry) -> R) -> R {
        inspect(self.cache().table.get(id))
    }

    /// Describes a step as readable text.
    pub(crate) fn describe(&self, step: Step) -> String {
        let Step { replica, happening } = step;
        match happening {
            Event::Deliver(id) => format!("{replica} gets {}", self.cache().table.describe(&self.world, id)),
            Event::Request(index) => format!("{replica} is asked for d{}", index + 1),
            Event::Durable => format!("{replica}: records become durable"),
            Event::Timeout => format!("{replica}: time passes"),
            Event::Crash(durable) => format!("{replica} crashes with {durable} pending records on disk"),
            Event::Recover => format!("{replica} recovers"),
        }
    }
}
