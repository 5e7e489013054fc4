//! The `wrong-replier` strategy: sends clients false replies.
//!
//! A reply has a wrong result, sequence number, view or request digest, or is a refusal from before or after ordering. The
//! request's digest selects the fault, so all replicas with this strategy agree and a client sees up to f matching lies.

use pbft_crypto::Digest;
use pbft_message::{Blobs, Outcome, ReplicaMessage, Reply, RequestRefusal, View};
use pbft_protocol::{Outbound, Outgoing, Traffic};

pub fn outbound() -> Outbound {
    Box::new(|_, traffic| match traffic {
        Traffic::Answering { message } => match *message {
            ReplicaMessage::Replies(replies) => replies.into_iter().map(|reply| Outgoing::Client(answer(reply))).collect(),
            other => vec![Outgoing::Client(other)],
        },
        other => other.unchanged(),
    })
}

fn answer(reply: Reply) -> ReplicaMessage {
    let [first, second, ..] = reply.request.as_bytes();
    let Reply { client, timestamp, view, .. } = reply;
    let refused = |refusal| ReplicaMessage::Refused { client, timestamp, view, refusal };
    match (first % 6, second % 3) {
        (4, 0) => refused(RequestRefusal::TooOld),
        (4, 1) => refused(RequestRefusal::UnknownClient),
        (4, _) => refused(RequestRefusal::TimestampReused),
        _ => ReplicaMessage::Replies(vec![wrong(reply)]),
    }
}

fn wrong(mut reply: Reply) -> Reply {
    let [first, ..] = reply.request.as_bytes();
    match first % 6 {
        0 => reply.outcome = other_results(reply.outcome),
        1 => reply.sequence = reply.sequence.next(),
        2 => reply.view = View(reply.view.0.saturating_add(1000)),
        3 => reply.outcome = Outcome::Refused(RequestRefusal::TooOld),
        _ => reply.request = Digest::of("another request", &[reply.request.as_bytes()]),
    }
    reply
}

/// The same number of results, all wrong.
fn other_results(outcome: Outcome) -> Outcome {
    let count = match outcome {
        Outcome::Executed(results) => results.len(),
        _ => 1,
    };
    Outcome::Executed(Blobs::new(&vec![b"a lie"; count]))
}
