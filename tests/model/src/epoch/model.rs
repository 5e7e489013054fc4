//! The epoch model's setup, and its transitions as stateright sees them.

use super::cluster::{Cluster, Role};
use super::cores::Cores;
use super::inputs::Input;
use super::node::{EpochEvent, Node};
use super::properties;
use crate::scenario::Driver;
use stateright::{Model, Property};
use std::sync::Mutex;

/// One replica at the end of an epoch, and the inputs that its environment may deliver.
pub struct EpochModel {
    inputs: Vec<Input>,
    driver: Driver,
    cores: Mutex<Cores>,
    initial: Node,
}

impl EpochModel {
    /// The model from genesis.
    pub fn new(role: Role, driver: Driver, inputs: &[Input]) -> Self {
        let mut cores = Cores::new(Cluster::new(role));
        let initial = Node::new(&mut cores, driver);
        Self { inputs: inputs.to_vec(), driver, cores: Mutex::new(cores), initial }
    }

    /// Starts the search after these events. Panics if one of them is impossible or changes nothing.
    #[must_use]
    pub fn after(mut self, events: &[EpochEvent]) -> Self {
        for event in events {
            self.initial = self.next_state(&self.initial, *event).unwrap_or_else(|| panic!("{event:?} has no effect"));
        }
        self
    }
}

impl Model for EpochModel {
    type State = Node;
    type Action = EpochEvent;

    fn init_states(&self) -> Vec<Node> {
        vec![self.initial.clone()]
    }

    fn actions(&self, node: &Node, events: &mut Vec<EpochEvent>) {
        events.extend(self.inputs.iter().copied().map(EpochEvent::Deliver));
        events.extend([EpochEvent::Durable, EpochEvent::Execute, EpochEvent::Timeout]);
        events.extend(node.crashes());
    }

    fn next_state(&self, node: &Node, event: EpochEvent) -> Option<Node> {
        node.step(&mut self.cores.lock().unwrap(), self.driver, event)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        all_properties()
    }
}

/// Stateright takes function pointers, so each property needs a closure of its own.
macro_rules! properties {
    (always: $($safety:ident),+; sometimes: $($reachable:ident),+;) => {
        vec![
            $(Property::<EpochModel>::always(properties::$safety, |_, node| !node.has_found(properties::$safety)),)+
            $(Property::<EpochModel>::sometimes(properties::$reachable, |_, node| node.has_found(properties::$reachable)),)+
        ]
    };
}

fn all_properties() -> Vec<Property<EpochModel>> {
    properties! {
        always: NOTHING_AFTER_THE_END, SAME_STATE, ONLY_CERTIFIED, HAND_OFF_FIRST, NO_WAY_BACK, ONE_VOTE, ONLY_THE_LEAVER_RETIRES,
            FRAMES_NAME_THEIR_EPOCH, NEVER_HALTS;
        sometimes: SWITCHES_ON_OWN_HAND_OFF, SWITCHES_ON_PEERS_HAND_OFF, SWITCHES_WITHOUT_LAST_BATCH, VOID_BATCH_SKIPPED,
            CRASH_UNDOES_SWITCH, RESTARTS_AFTER_SWITCH, VOTES_IN_NEW_EPOCH, EXECUTES_IN_NEW_EPOCH;
    }
}
