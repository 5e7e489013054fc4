//! Random reads, writes, transactions, compactions and renewals on a few keys, so that the gateways conflict.

use pbft_crypto::seeded::Rng;
use pbft_services::kv::{Action, Command, Condition, KeyRange, LeaseId, Operand, Put, Range, RangeEnd, Relation, Transaction};
use std::time::Duration;

/// A command in flight.
#[derive(Clone, PartialEq, Eq)]
pub struct SentCommand {
    pub(super) at: Duration,
    /// The lease of the contender that sent it, if one did.
    pub(super) contender: Option<LeaseId>,
    /// Whether it grants or renews that lease.
    pub(super) is_renewal: bool,
}

/// The values near which a command's arguments are drawn.
pub struct Latest {
    /// The newest revision that the gateway has seen.
    pub revision: u64,
    /// The revision of the last compaction.
    pub compacted: u64,
    pub last_lease: LeaseId,
    /// The gateway's wall clock.
    pub clock: u64,
}

/// Draws a command.
pub fn draw(rng: &mut Rng, &Latest { revision, compacted, last_lease, clock }: &Latest) -> Command {
    // The lease may have expired, or not be granted yet.
    let lease = last_lease.saturating_sub(rng.below(8)).max(1);
    let near = (revision + 2).saturating_sub(rng.below(30)).max(1);
    let group = rng.pick(&['a', 'b', 'c']);
    match rng.below(26) {
        0..7 => Command::Action(put(rng, group, lease)),
        7..9 => Command::Action(delete(rng, group)),
        9..11 => Range { limit: rng.below(3), ..Range::new(keys(rng, group)) }.into(),
        11..13 => Range { revision: near, ..Range::new(keys(rng, group)) }.into(),
        13 => Command::Compact { revision: near },
        14 => rng.choose(&[Command::Leases, Command::TimeToLive { id: lease, keys: true }]).unwrap().clone(),
        // Small compactions take another path than large ones, and their errors show first at the oldest revision.
        15..17 => Command::Compact { revision: compacted + 1 },
        17..19 => Range { revision: compacted.max(1), ..Range::new(KeyRange::prefix("")) }.into(),
        // A renewal that was delayed, and may be ordered after a newer one.
        19..21 => Command::Renew { id: lease, sent: clock - rng.below(2_000_000) },
        _ => transaction(rng, near, lease),
    }
}

/// Draws some of the keys that the commands change.
pub fn draw_range(rng: &mut Rng) -> KeyRange {
    let group = rng.pick(&['a', 'b', 'c']);
    keys(rng, group)
}

/// A transaction with a nested one. No branch changes a group of keys twice.
fn transaction(rng: &mut Rng, near: u64, lease: LeaseId) -> Command {
    let read = Action::Range(Range::new(KeyRange::prefix("data/")));
    let outer = Transaction {
        conditions: vec![condition(rng, near, lease)],
        success: vec![put(rng, 'b', lease), Action::Nested(1), put(rng, 'a', lease), read],
        failure: vec![put(rng, 'c', lease), delete(rng, 'a')],
    };
    let nested = Transaction {
        conditions: vec![condition(rng, near, lease)],
        success: vec![put(rng, 'c', lease)],
        failure: vec![delete(rng, 'c')],
    };
    Command::Transaction(vec![outer, nested])
}

fn condition(rng: &mut Rng, near: u64, lease: LeaseId) -> Condition {
    let (near, group) = (near as i64, rng.pick(&['a', 'b', 'c']));
    let operands = [Operand::Version(1), Operand::CreateRevision(near), Operand::ModRevision(near), Operand::Lease(lease as i64)];
    let relation = rng.pick(&[Relation::Equal, Relation::NotEqual, Relation::Greater, Relation::Less]);
    Condition { keys: keys(rng, group), relation, operand: rng.choose(&operands).unwrap().clone() }
}

fn put(rng: &mut Rng, group: char, lease: LeaseId) -> Action {
    let put = Put::new(key(rng, group), format!("{:016x}", rng.next_u64()));
    Action::Put(Put { lease: rng.pick(&[Some(0), Some(0), Some(0), Some(0), Some(lease), None]), previous: rng.percent(50), ..put })
}

fn delete(rng: &mut Rng, group: char) -> Action {
    Action::Delete { keys: keys(rng, group), previous: rng.percent(50) }
}

fn keys(rng: &mut Rng, group: char) -> KeyRange {
    match rng.below(3) {
        0 => KeyRange::key(key(rng, group)),
        1 => KeyRange::prefix(format!("data/{group}")),
        _ => KeyRange { end: RangeEnd::Before(format!("data/{group}3").into_bytes().into()), ..KeyRange::key(key(rng, group)) },
    }
}

fn key(rng: &mut Rng, group: char) -> String {
    format!("data/{group}{}", rng.below(4))
}
