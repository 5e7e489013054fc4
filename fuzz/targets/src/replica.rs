//! Fuzzes the consensus core with arbitrary event sequences, in which all peers may be Byzantine. The replica must never
//! contradict its own votes (R15), and no event may trip an assertion of the rules; the `driver` module checks the invariants.
//! The peers also sign with the replica's own key, and its journal may be rolled back.
//!
//! Each event is four bytes, so mutating one does not shift the others. Messages pass through the codec and the
//! authenticator, as they do in a real node.

mod driver;

use crate::cluster::{CHECKPOINT_INTERVAL, cluster};
use crate::input::Input;
use driver::Driver;
use pbft_crypto::Digest;
use pbft_message::{Evidence, Message, Pace, ReplicaId, SequenceNumber, Signed, Status, View, ViewChange};

const EVENT_BYTES: usize = 4;
const MAX_EVENTS: usize = 96;

pub fn run(data: &[u8]) {
    let mut input = Input(data);
    let mut driver = Driver::new(ReplicaId(u32::from(input.byte() % 4)));
    for event in input.0.chunks(EVENT_BYTES).take(MAX_EVENTS) {
        apply_event(&mut driver, &mut Input(event));
    }
    driver.restart();
}

/// The parameters of an event. The view and sequence number are chosen close to the replica's own.
struct EventParams {
    view: View,
    sequence: SequenceNumber,
    from: ReplicaId,
    choice: usize,
    digest: Digest,
}

impl EventParams {
    fn of(driver: &Driver, input: &mut Input<'_>) -> Self {
        let (slot_byte, sender_byte) = (input.byte(), input.byte());
        let ahead = [0, 0, 0, 0, -1, 1, 2, 5][usize::from(sender_byte >> 5)];
        let view = View(driver.replica().view().0.saturating_add_signed(ahead));
        let sequence = driver.replica().low_watermark().plus(u64::from(slot_byte % 20));
        let choice = usize::from(slot_byte / 20) % 3;
        Self { view, sequence, from: ReplicaId(u32::from(sender_byte % 4)), choice, digest: cluster().digest(choice) }
    }
}

/// It may avoid more than f replicas, and ones that do not exist.
fn pace(view: View, bits: u8) -> Pace {
    let is_set = |bit: u32| (bits >> bit) & 1 == 1;
    let avoided = (0..5).filter(|bit| is_set(*bit)).map(ReplicaId).collect();
    Pace { wish: is_set(5).then_some(view.next()), avoided, declines: is_set(6), suspects: is_set(7) }
}

fn apply_event(driver: &mut Driver, input: &mut Input<'_>) {
    let kind = input.byte() % 32;
    let params = EventParams::of(driver, input);
    let EventParams { view, sequence, from, choice, digest } = params;
    let header = || cluster().pre_prepare(view, sequence, digest);
    let checkpoint = SequenceNumber(sequence.0.div_ceil(CHECKPOINT_INTERVAL) * CHECKPOINT_INTERVAL);
    let state = driver.state_at(checkpoint).filter(|_| choice < 2).unwrap_or(digest);
    match kind {
        0 => driver.deliver(cluster().primary(view), Message::PrePrepare { header: header(), body: cluster().body(choice) }),
        1 => driver.deliver(from, prepare(view, sequence, digest, from)),
        2 => driver.deliver(from, Message::Commit(cluster().commit(view, sequence, digest, from))),
        3 => driver.deliver(from, Message::Checkpoint(cluster().checkpoint(checkpoint, state, from))),
        4 | 5 => run_normal_case(driver, &params),
        6 => from_all_peers(driver, |peer| prepare(view, sequence, digest, peer)),
        7 => from_all_peers(driver, |peer| Message::Commit(cluster().commit(view, sequence, digest, peer))),
        8 => from_all_peers(driver, |peer| Message::Checkpoint(cluster().checkpoint(checkpoint, state, peer))),
        9 => driver.deliver(from, Message::ViewChange(view_change(driver, &params, from))),
        10 => run_view_change(driver, &params),
        11 => {
            let changes = (0..3).map(|id| view_change(driver, &params, ReplicaId((view.0 as u32 + id) % 4)));
            let mut changes: Vec<_> = changes.collect();
            changes.sort_by_key(|change| change.replica);
            driver.deliver(from, Message::NewView(cluster().new_view(view, changes)));
        }
        12 => driver.deliver(from, Message::Suspect { view }),
        13 if choice == 0 => driver.deliver(from, Message::Heartbeat { view, counter: sequence.0 }),
        13 => driver.deliver(from, Message::Pace(pace(view, input.byte()))),
        14 => driver.deliver(from, Message::Status(status(driver, &params, input.byte()))),
        15 => driver.deliver(from, Message::Request(cluster().request(choice as u64, sequence.0, 1))),
        16 | 17 => driver.request(cluster().request(choice as u64, sequence.0, 1)),
        18 => driver.deliver(from, Message::FetchBody { digest }),
        19 => driver.deliver(from, Message::Body(cluster().body(choice))),
        20 => driver.deliver(from, committed(&params)),
        21 => driver.deliver(from, Message::Stable(cluster().stable(checkpoint.max(SequenceNumber(4)), state))),
        22 => driver.accuse(Evidence::PrePrepares(header(), cluster().pre_prepare(view, sequence, cluster().digest(choice + 1)))),
        23 | 24 => driver.timeout(),
        25 => driver.wait(u64::from(input.byte()) * 10),
        26 | 27 => driver.persist(usize::MAX),
        28 => driver.persist(1),
        29 => driver.execute(usize::MAX),
        30 => driver.snapshot_or_install(),
        _ if choice == 0 => driver.restart(),
        _ if choice == 1 => driver.roll_back(input.below(16)),
        _ => driver.peer_up(from),
    }
}

fn prepare(view: View, sequence: SequenceNumber, digest: Digest, from: ReplicaId) -> Message {
    let pre_prepare = cluster().pre_prepare(view, sequence, digest).signature();
    Message::Prepare { prepare: cluster().prepare(view, sequence, digest, from), pre_prepare }
}

fn committed(params: &EventParams) -> Message {
    let certificate = cluster().committed(params.view, params.sequence, params.digest);
    Message::Committed { certificate, body: cluster().body(params.choice) }
}

fn from_all_peers(driver: &mut Driver, message: impl Fn(ReplicaId) -> Message) {
    let own = driver.id;
    for peer in (0..4).map(ReplicaId).filter(|peer| *peer != own) {
        driver.deliver(peer, message(peer));
    }
}

/// Runs the whole normal case for one sequence number, from pre-prepare to execution.
fn run_normal_case(driver: &mut Driver, params: &EventParams) {
    let EventParams { view, sequence, choice, digest, .. } = *params;
    let header = cluster().pre_prepare(view, sequence, digest);
    driver.deliver(cluster().primary(view), Message::PrePrepare { header, body: cluster().body(choice) });
    from_all_peers(driver, |peer| prepare(view, sequence, digest, peer));
    driver.persist(usize::MAX);
    from_all_peers(driver, |peer| Message::Commit(cluster().commit(view, sequence, digest, peer)));
    driver.persist(usize::MAX);
    driver.execute(usize::MAX);
}

fn view_change(driver: &Driver, params: &EventParams, from: ReplicaId) -> Signed<ViewChange> {
    let low = SequenceNumber(driver.replica().low_watermark().0 * u64::from(params.choice != 2));
    let stable = driver.replica().stable_certificate().filter(|_| low.0 > 0).map(|stable| (**stable).clone());
    let older = View(params.view.0.saturating_sub(1));
    let inside = params.sequence > low && params.sequence.0 <= low.0 + 16 && params.view > older;
    let prepared = inside.then(|| cluster().prepared(older, params.sequence, params.digest));
    cluster().view_change(params.view, stable, prepared.into_iter().collect(), from)
}

/// Runs a whole view change. The replica under test may be the new primary.
fn run_view_change(driver: &mut Driver, params: &EventParams) {
    let next = EventParams { view: params.view.next(), ..*params };
    let changes: Vec<_> = (0..4).map(|id| view_change(driver, &next, ReplicaId(id))).collect();
    for change in &changes {
        driver.deliver(change.replica, Message::ViewChange(change.clone()));
    }
    driver.persist(usize::MAX);
    let primary = cluster().primary(next.view);
    if primary != driver.id && params.choice != 1 {
        let others = changes.into_iter().filter(|change| change.replica != driver.id).collect();
        driver.deliver(primary, Message::NewView(cluster().new_view(next.view, others)));
    }
}

fn status(driver: &Driver, params: &EventParams, bits: u8) -> Status {
    Status {
        view: params.view,
        active: params.choice == 0,
        low_watermark: SequenceNumber(params.sequence.0 / 4 * 4),
        executed: driver.replica().executed().plus(u64::from(bits % 3)),
        oldest_served: SequenceNumber(u64::from(bits % 9)),
        prepared: vec![bits; usize::from(bits % 4)],
        committed: vec![!bits; 2],
        asks: bits.is_multiple_of(5).then_some(u64::from(bits)),
        votes: !bits.is_multiple_of(3),
    }
}

/// Seeds for the corpus: typical runs, encoded as events.
pub fn seeds() -> Vec<Vec<u8>> {
    let event = |kind: u8, sequence: u8, choice: u8, from: u8| vec![kind, sequence + 20 * choice, from, 0];
    let ordered = |upto: u8| (1..=upto).flat_map(move |sequence| event(4, sequence, 1 + sequence % 2, 0)).collect::<Vec<u8>>();
    let stable = [event(26, 0, 0, 0), event(8, 4, 0, 0), event(26, 0, 0, 0)].concat();
    let leave = [event(10, 2, 1, 0), event(26, 0, 0, 0)].concat();
    let restart = event(31, 0, 0, 0);
    let snapshot = [event(30, 0, 0, 0), event(26, 0, 0, 0)].concat();
    let requests: Vec<u8> =
        (1..6).flat_map(|time| [event(16, time, 0, 0), event(26, 0, 0, 0), event(29, 0, 0, 0)].concat()).collect();
    let mut seeds = Vec::new();
    for id in 0..4 {
        for events in [
            [ordered(6), stable.clone(), snapshot.clone(), ordered(3), restart.clone(), ordered(4)].concat(),
            [ordered(3), leave.clone(), ordered(3), leave.clone(), restart.clone(), leave.clone()].concat(),
            [requests.clone(), leave.clone(), requests.clone(), restart.clone(), event(23, 0, 0, 0), leave.clone()].concat(),
            [event(21, 8, 0, 1), event(23, 0, 0, 0).repeat(30), event(30, 0, 0, 0), ordered(2)].concat(),
        ] {
            seeds.push([vec![id], events].concat());
        }
    }
    seeds
}
