//! An exhaustive search of R32 over five views, for one sequence number, three correct replicas and one liar.
//!
//! A replica is reduced to its last vote and certificate, and `NewViewPlan` chooses the re-proposals. Every primary may equivocate and
//! send each replica another valid NEW-VIEW. The liar signs everything, and reports any vote and any certificate that can exist.

#![allow(clippy::arithmetic_side_effects, clippy::unwrap_used, reason = "tests")]

use pbft_crypto::{Digest, Signature};
use pbft_message::{NewViewPlan, PreparedCertificate, ReplicaId, SequenceNumber, View, ViewChange};
use std::collections::{BTreeMap, BTreeSet};

const VIEWS: u8 = 5;
const VALUES: [u8; 2] = [1, 2];

/// A view and a value.
type Entry = (u8, u8);

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Report {
    vote: Option<Entry>,
    certificate: Option<Entry>,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    correct: [Report; 3],
    certificates: BTreeSet<Entry>,
    committed: Option<u8>,
}

/// A replica after a view, and the value for which it signed anything there. A primary may propose without voting.
type Move = (Report, Option<u8>);

#[derive(Clone, Copy, PartialEq)]
enum Rules {
    AsSpecified,
    HeaderCountsAsVote,
    OneVoteMayBeMissing,
    EnteringDropsTheVote,
}

fn plan(reports: [Report; 3]) -> Option<u8> {
    let vote = |(view, value): Entry| {
        PreparedCertificate::reported_vote(View(view.into()), SequenceNumber(1), Digest::from_bytes([value; 32]))
    };
    let certificate = |entry| PreparedCertificate { prepares: vec![(ReplicaId(0), Signature::from_bytes([1; 64]))], ..vote(entry) };
    let changes = reports.map(|report| {
        let prepared = report.certificate.map(certificate).into_iter().chain(report.vote.map(vote)).collect();
        ViewChange { view: View(VIEWS.into()), stable: None, prepared, replica: ReplicaId(0) }
    });
    NewViewPlan::of(&changes).unwrap().proposals().next().map(|(_, digest)| digest.as_bytes()[0])
}

/// Every V that can open `view`. The liar can copy any report, so this covers the V without it too.
fn quorums(state: &State, view: u8) -> impl Iterator<Item = [Report; 3]> {
    let [a, b, c] = state.correct;
    let votes = (0..view).flat_map(|earlier| VALUES.map(|value| Some((earlier, value)))).chain([None]);
    let certificates = || state.certificates.iter().copied().map(Some).chain([None]);
    let lies = votes.flat_map(move |vote| certificates().map(move |certificate| Report { vote, certificate }));
    lies.flat_map(move |lie| [[a, b, lie], [a, c, lie], [b, c, lie]])
}

fn moves(before: Report, view: u8, plans: &BTreeSet<Option<u8>>, rules: Rules) -> BTreeSet<Move> {
    let mut moves = BTreeSet::from([(before, None)]);
    for plan in plans {
        let vote = before.vote.filter(|(_, value)| Some(*value) == *plan && rules != Rules::EnteringDropsTheVote);
        let entered = Report { vote, ..before };
        moves.insert((entered, None));
        for value in VALUES.into_iter().filter(|value| plan.is_none_or(|plan| plan == *value)) {
            let vote = Some((view, value));
            for report in [entered, Report { vote, ..before }] {
                moves.extend([(report, Some(value)), (Report { certificate: vote, ..report }, Some(value))]);
            }
        }
    }
    moves
}

/// The state after these moves, or `None` if they are impossible together.
fn after(state: &State, view: u8, moves: [Move; 3], rules: Rules) -> Option<State> {
    let count = |holds: &dyn Fn(&Move) -> bool| moves.iter().filter(|one| holds(one)).count();
    if count(&|(report, signed)| signed.is_some_and(|value| report.vote != Some((view, value)))) > 1 {
        return None;
    }
    let mut next = State { correct: moves.map(|(report, _)| report), ..state.clone() };
    next.correct.sort_unstable();
    for value in VALUES {
        let signers = count(&|(_, signed)| *signed == Some(value));
        let voters = count(&|(report, _)| report.vote == Some((view, value)));
        let committers = count(&|(report, _)| report.certificate == Some((view, value)));
        if signers >= 2 {
            next.certificates.insert((view, value));
        } else if committers > 0 {
            return None;
        }
        let is_fast = match rules {
            Rules::HeaderCountsAsVote => signers == 3,
            Rules::OneVoteMayBeMissing => voters >= 2,
            _ => voters == 3,
        };
        next.committed = next.committed.or((is_fast || committers >= 2).then_some(value));
    }
    Some(next)
}

/// The number of states before the last view, or the first view that can start without a committed value.
fn search(rules: Rules) -> Result<usize, u8> {
    let (mut states, mut known) = (BTreeSet::from([State::default()]), BTreeMap::new());
    for view in 0..VIEWS {
        let mut next = BTreeSet::new();
        for state in &states {
            let plans: BTreeSet<_> =
                quorums(state, view).map(|reports| *known.entry(reports).or_insert_with(|| plan(reports))).collect();
            if state.committed.is_some() && plans != BTreeSet::from([state.committed]) {
                return Err(view);
            }
            if view + 1 < VIEWS {
                let [first, second, third] = state.correct.map(|report| moves(report, view, &plans, rules));
                for (a, b) in first.iter().flat_map(|a| second.iter().map(move |b| (*a, *b))) {
                    next.extend(third.iter().filter_map(|c| after(state, view, [a, b, *c], rules)));
                }
            }
        }
        if view + 1 < VIEWS {
            states = next;
        }
    }
    Ok(states.len())
}

#[test]
#[ignore = "a long search"]
fn r32_every_later_view_proposes_a_committed_value() {
    assert_eq!(search(Rules::AsSpecified), Ok(88_617));
}

#[test]
fn r32_the_search_finds_each_unsafe_shortcut() {
    let shortcuts = [Rules::HeaderCountsAsVote, Rules::OneVoteMayBeMissing, Rules::EnteringDropsTheVote];
    assert_eq!(shortcuts.map(search), [Err(1), Err(1), Err(2)]);
}
