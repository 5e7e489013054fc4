//! The safety properties, and the reachability properties which show that a test is not vacuous.

use crate::model::{InternedNode, PbftModel, State, Step};
use crate::node::{Node, Promise};
use crate::world::REPLICAS;
use pbft_message::{SequenceNumber, View};
use pbft_protocol::agreement::Replica;
use stateright::{Model, Property};
use std::sync::atomic::Ordering;

/// No two correct replicas execute different batches at one sequence number, across views and restarts.
pub const AGREEMENT: &str = "agreement";
/// No correct replica sends or persists two digests for one message type, view and sequence number, across restarts.
pub const ONE_PROMISE: &str = "one promise";
/// All prepared certificates that correct replicas hold for one view and sequence number have the same digest.
pub(crate) const ONE_CERTIFICATE: &str = "one certificate";
/// A restart never lowers the view or changes or shortens the executed history, and no replica votes in a view it has left.
pub(crate) const NOTHING_GOES_BACK: &str = "nothing goes back";
/// Evidence accuses only Byzantine replicas.
pub(crate) const EVIDENCE_IS_TRUE: &str = "evidence is true";
/// No correct replica stops voting permanently.
pub(crate) const NOBODY_HALTS: &str = "nobody halts";
/// Once a batch can be committed, no correct replica that voted to commit it answers a read from an earlier state (R21). Every
/// quorum of answers includes one of them.
pub const READS_ARE_FRESH: &str = "reads are fresh";

/// Reachable: a batch is executed in view 0.
pub const COMMITS_IN_VIEW_0: &str = "commits in view 0";
/// Reachable: a batch is executed in a later view.
pub const COMMITS_LATER: &str = "commits in a later view";
/// Reachable: one replica executes a batch in view 0, and another executes it in a later view.
pub const CARRIED_OVER: &str = "carried over";
/// Reachable: a correct replica holds evidence of misbehaviour.
pub const LIE_PROVEN: &str = "lie proven";
/// Reachable: two replicas prepared different values in different views.
const TWO_VALUES_PREPARED: &str = "two values prepared";
/// Reachable: a replica that crashed executes afterwards.
pub const COMMITS_AFTER_CRASH: &str = "commits after a crash";
/// Reachable: only the barrier keeps such a replica, which has since left that view, from answering a read too early.
pub const READ_WAITS_IN_LATER_VIEW: &str = "a read waits in a later view";

fn nodes(state: &State) -> impl Iterator<Item = &Node> {
    state.iter().map(InternedNode::node)
}

fn pairs(state: &State) -> impl Iterator<Item = (&Node, &Node)> {
    nodes(state).enumerate().flat_map(move |(index, first)| nodes(state).skip(index + 1).map(move |second| (first, second)))
}

fn agreement(_: &PbftModel, state: &State) -> bool {
    pairs(state).all(|(first, second)| {
        let differs = |(sequence, (digest, _)): (_, &(pbft_crypto::Digest, View))| {
            second.executed.get(sequence).is_some_and(|(other, _)| other != digest)
        };
        !first.executed.iter().any(differs)
    })
}

fn one_promise(_: &PbftModel, state: &State) -> bool {
    nodes(state).all(|node| node.promises.values().all(|digests| digests.len() == 1))
}

fn one_certificate(_: &PbftModel, state: &State) -> bool {
    let own = nodes(state).all(|node| node.prepared.values().all(|digests| digests.len() == 1));
    let differs = |(first, second): (&Node, &Node)| {
        first.prepared.iter().any(|(slot, digests)| second.prepared.get(slot).is_some_and(|other| other != digests))
    };
    own && !pairs(state).any(differs)
}

fn nothing_goes_back(_: &PbftModel, state: &State) -> bool {
    nodes(state).all(|node| node.violations.is_empty())
}

fn evidence_is_true(model: &PbftModel, state: &State) -> bool {
    let held = nodes(state).filter_map(|node| node.memory.replica.as_ref()).flat_map(|replica| replica.evidence());
    held.map(|evidence| evidence.accused().0).all(|accused| model.scenario.byzantine.contains(&accused.0))
}

fn nobody_halts(_: &PbftModel, state: &State) -> bool {
    nodes(state).all(|node| node.halted().is_none())
}

/// The correct replicas' votes that commit a batch together with the Byzantine replicas', with their view and sequence number.
fn decisive_commits<'a>(model: &'a PbftModel, state: &'a State) -> impl Iterator<Item = (&'a Node, View, SequenceNumber)> {
    nodes(state).flat_map(move |node| {
        let is_decisive = move |(promise, digests): &(&Promise, _)| {
            let needed = match promise.0 {
                "commit" => model.world.quorum(),
                "prepare" if model.world.has_fast_path() => REPLICAS as usize,
                _ => return false,
            };
            nodes(state).filter(|other| other.promises.get(*promise) == Some(*digests)).count() + model.scenario.byzantine.len()
                >= needed
        };
        node.promises.iter().filter(is_decisive).map(move |((_, view, sequence), _)| (node, *view, *sequence))
    })
}

fn reads_are_fresh(model: &PbftModel, state: &State) -> bool {
    decisive_commits(model, state).all(|(node, _, sequence)| {
        node.memory.replica.as_ref().and_then(|replica| replica.read_barrier()).is_none_or(|barrier| barrier.sequence() >= sequence)
    })
}

fn read_waits_in_later_view(model: &PbftModel, state: &State) -> bool {
    decisive_commits(model, state).any(|(node, view, sequence)| {
        let waits = |replica: &Replica| replica.view() > view && replica.executed() < sequence && replica.read_barrier().is_some();
        node.memory.replica.as_ref().is_some_and(waits)
    })
}

fn executed_in(node: &Node, wanted: impl Fn(View) -> bool) -> bool {
    node.executed.values().any(|(_, view)| wanted(*view))
}

fn commits_in_view_0(_: &PbftModel, state: &State) -> bool {
    nodes(state).any(|node| executed_in(node, |view| view == View(0)))
}

fn commits_later(_: &PbftModel, state: &State) -> bool {
    nodes(state).any(|node| executed_in(node, |view| view > View(0)))
}

fn carried_over(_: &PbftModel, state: &State) -> bool {
    let first = nodes(state).flat_map(|node| &node.executed).filter(|(_, (_, view))| *view == View(0));
    first.into_iter().any(|(sequence, (digest, _))| {
        let again = |node: &Node| node.executed.get(sequence).is_some_and(|(other, view)| other == digest && *view > View(0));
        nodes(state).any(again)
    })
}

fn lie_proven(_: &PbftModel, state: &State) -> bool {
    nodes(state).filter_map(|node| node.memory.replica.as_ref()).any(|replica| !replica.evidence().is_empty())
}

fn two_values_prepared(_: &PbftModel, state: &State) -> bool {
    let all = || nodes(state).flat_map(|node| &node.prepared);
    all().any(|((view, sequence), digests)| {
        all().any(|((other, slot), others)| slot == sequence && other > view && others != digests)
    })
}

fn commits_after_crash(_: &PbftModel, state: &State) -> bool {
    nodes(state).any(|node| node.crashed && node.memory.replica.as_ref().is_some_and(|replica| replica.executed().0 > 0))
}

impl Model for PbftModel {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![self.initial().clone()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Step>) {
        self.examined.fetch_add(1, Ordering::Relaxed);
        if nodes(state).all(|node| node.view().0 <= self.scenario.highest_view) {
            self.steps(state, actions);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        self.after(state, step)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(AGREEMENT, agreement),
            Property::always(ONE_PROMISE, one_promise),
            Property::always(ONE_CERTIFICATE, one_certificate),
            Property::always(NOTHING_GOES_BACK, nothing_goes_back),
            Property::always(EVIDENCE_IS_TRUE, evidence_is_true),
            Property::always(NOBODY_HALTS, nobody_halts),
            Property::always(READS_ARE_FRESH, reads_are_fresh),
            Property::sometimes(COMMITS_IN_VIEW_0, commits_in_view_0),
            Property::sometimes(COMMITS_LATER, commits_later),
            Property::sometimes(CARRIED_OVER, carried_over),
            Property::sometimes(LIE_PROVEN, lie_proven),
            Property::sometimes(TWO_VALUES_PREPARED, two_values_prepared),
            Property::sometimes(COMMITS_AFTER_CRASH, commits_after_crash),
            Property::sometimes(READ_WAITS_IN_LATER_VIEW, read_waits_in_later_view),
        ]
    }
}
