//! Tests of the serving side of state transfer: rate limit, request order and pinned states.

use super::disk::SharedDisk;
use super::source::{Chunks, Source, TARGET};
use pbft_message::*;
use pbft_protocol::execution::Ordered;
use pbft_replica::{ExecutionEffect, ExecutionStage, ExecutorCommand};
use pbft_storage::FetchedChunks;
use std::time::Duration;

const NOW: Duration = Duration::from_secs(100);
const OUTLINE: FetchState = FetchState::Outline { sequence: TARGET };

/// Serves the source's states at a thousand bytes a second.
fn serving(source: Source) -> ExecutionStage<Chunks, SharedDisk> {
    ExecutionStage::new(source.executor, (0..3).map(ReplicaId).collect(), FetchedChunks::new(SharedDisk::default()), 1000)
}

fn ask(execution: &mut ExecutionStage<Chunks, SharedDisk>, now: Duration, from: u32, question: FetchState) -> Vec<u32> {
    answered(&execution.handle(now, ExecutorCommand::Fetch { from: ReplicaId(from), question }).unwrap())
}

/// The recipients of the state replies in `effects`.
fn answered(effects: &[ExecutionEffect]) -> Vec<u32> {
    let to = |effect: &ExecutionEffect| match effect {
        ExecutionEffect::Send(to, Message::State(_)) => Some(to.0),
        _ => None,
    };
    effects.iter().filter_map(to).collect()
}

#[test]
fn r14_state_requests_are_served_in_order_at_the_limited_rate_with_one_pending_per_peer() {
    let mut execution = serving(Source::new());
    assert_eq!(execution.poll_timeout(), None);
    assert_eq!(ask(&mut execution, NOW, 0, OUTLINE), [0]);
    for from in [2, 1, 2, 2] {
        assert_eq!(ask(&mut execution, NOW, from, OUTLINE), []);
    }
    let mut now = NOW;
    let mut order = Vec::new();
    while let Some(at) = execution.poll_timeout() {
        // An outline has 1040 digests: more than 33 kB.
        assert!(at >= now + Duration::from_secs(33), "{at:?}");
        assert_eq!(answered(&execution.handle_timeout(at - Duration::from_millis(1)).unwrap()), []);
        order.extend(answered(&execution.handle_timeout(at).unwrap()));
        now = at;
    }
    assert_eq!(order, [1, 2], "a repeated request moves to the back of the queue");
}

#[test]
fn r14_a_state_stays_pinned_until_its_fetcher_times_out() {
    let source = Source::new();
    let newer: Vec<_> = [16, 20, 24].map(|sequence| source.later(SequenceNumber(sequence))).into();
    let mut execution = serving(source);
    ask(&mut execution, NOW, 0, OUTLINE);
    let gone = |execution: &mut ExecutionStage<Chunks, SharedDisk>, now| {
        let mut effects = execution.handle(now, ExecutorCommand::Fetch { from: ReplicaId(1), question: OUTLINE }).unwrap();
        effects.extend(execution.poll_timeout().into_iter().flat_map(|at| execution.handle_timeout(at).unwrap()));
        let mut replies = effects.into_iter().filter_map(|effect| match effect {
            ExecutionEffect::Send(_, Message::State(reply)) => Some(matches!(reply, StateReply::Gone { .. })),
            _ => None,
        });
        replies.next()
    };
    let mut time = NOW;
    for (batches, certificate) in newer {
        time += Duration::from_secs(12);
        for batch in batches {
            execution.handle(time, ExecutorCommand::Execute(Ordered { view: View(0), ..batch })).unwrap();
        }
        execution.handle(time, ExecutorCommand::Stable(certificate)).unwrap();
        if time == NOW + Duration::from_secs(12) {
            ask(&mut execution, time, 0, OUTLINE);
        }
    }
    assert_eq!(gone(&mut execution, time), Some(false), "the last request was 24 s ago, within the timeout");
    let late = time + Duration::from_secs(200);
    let (_, certificate) = Source::new().later(SequenceNumber(24));
    execution.handle(late, ExecutorCommand::Stable(certificate)).unwrap();
    assert_eq!(gone(&mut execution, late), Some(true));
}
