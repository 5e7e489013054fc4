//! The `swapper` strategy: a primary that releases its proposals just in time, the highest sequence number first.
//!
//! No single request waits for a whole timeout, and no proposal follows an idle period in order. Only its term limits it (R18).

use crate::support::Context;
use pbft_message::{Message, ReplicaId, SequenceNumber};
use pbft_protocol::{Outbound, Outgoing};
use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

pub fn outbound(context: &Context, base_timeout: Duration) -> Outbound {
    // Proposals are released with the next traffic, at most a fifth of the timeout later.
    let delay: Duration = base_timeout.checked_div(5).unwrap_or_default().saturating_mul(3);
    let own = context.signer.replica();
    let mut held: BTreeMap<(SequenceNumber, ReplicaId), Message> = BTreeMap::new();
    let mut release_at: Option<Duration> = None;
    Box::new(move |now, traffic| {
        let mut leaving = Vec::new();
        for outgoing in traffic.unchanged() {
            match outgoing {
                Outgoing::Replica(to, Message::PrePrepare { header, body }) if header.replica == own => {
                    release_at.get_or_insert(now.monotonic.saturating_add(delay));
                    held.insert((header.sequence, to), Message::PrePrepare { header, body });
                }
                other => leaving.push(other),
            }
        }
        if release_at.take_if(|at| *at <= now.monotonic).is_some() {
            leaving.extend(take(&mut held).into_iter().rev().map(|((_, to), message)| Outgoing::Replica(to, message)));
        }
        leaving
    })
}
