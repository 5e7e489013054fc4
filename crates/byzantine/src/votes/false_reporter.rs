//! The `false-reporter` strategy: lies in the reports about a program's rounds that it relays (R40).
//!
//! The lie changes with the round: a forged outcome, a failure, a round that is too late, the true digest without its outcome, or
//! the claim to lack the outcome. All replicas with this strategy forge the same outcome. As primary, it proposes its true reports.

use crate::support::{Context, rewriting};
use pbft_message::round::{Failure, Part, Report, ReportBody};
use pbft_message::{Blobs, Message, Request};
use pbft_protocol::Outbound;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    rewriting(move |_, _, message| {
        let Message::Request(request) = &message else { return vec![message] };
        let is_own = request.client.0 == context.signer.public_key();
        let Some(report) = request.operations.each().next().and_then(Report::decode).filter(|_| is_own) else {
            return vec![message];
        };
        let lie = Request { operations: Blobs::new(&[falsified(report).encode()]), ..(**request).clone() };
        vec![Message::Request(context.authenticator.sign_report(lie, &context.signer))]
    })
}

fn falsified(Report { round, body }: Report) -> Report {
    let forged = Part { bytes: b"an outcome that no program has computed"[..].into(), next: None };
    let body = match (round % 5, body) {
        (_, ReportBody::Supplies(_)) => ReportBody::Supplies(forged),
        (0, _) => ReportBody::Ran { outcome: Ok(forged.digest(round)), micros: 0, part: Some(forged) },
        (1, _) => ReportBody::Ran { outcome: Err(Failure::TooSlow), micros: u64::MAX, part: None },
        (2, _) => ReportBody::Late,
        (3, ReportBody::Ran { outcome, .. }) => ReportBody::Ran { outcome, micros: u64::MAX, part: Some(forged) },
        _ => ReportBody::Lacks,
    };
    Report { round, body }
}
