//! Tests the schedule in simulated time, without jitter. Times are in milliseconds.

use super::*;

const A: &str = "10.0.0.1:1";
const B: &str = "10.0.0.2:1";
const SIX: &str = "[2001:db8::1]:1";

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// An attempt that the schedule has asked for.
#[derive(Debug)]
struct Started {
    id: JobId,
    at: u128,
    address: String,
    port: Port,
}

struct World {
    schedule: Schedule,
    now: Duration,
    /// The answer that each lookup gets at once. With `None`, lookups stay pending.
    names: Option<Vec<&'static str>>,
    lookups: Vec<JobId>,
}

impl World {
    fn new(names: &[&'static str]) -> Self {
        Self { schedule: Schedule::new(|pause| pause), now: Duration::ZERO, names: Some(names.to_vec()), lookups: Vec::new() }
    }

    /// Advances to the next attempt, unless that is due after `end`.
    fn next_until(&mut self, end: Duration) -> Option<Started> {
        loop {
            match self.schedule.poll_job(self.now) {
                Some((id, Job::Connect(address, port))) => {
                    return Some(Started { id, at: self.now.as_millis(), address: address.to_string(), port });
                }
                Some((id, Job::LookUp)) => {
                    self.lookups.push(id);
                    if let Some(names) = self.names.clone() {
                        self.resolve(id, &names);
                    }
                }
                None if self.now >= end => return None,
                None => {
                    assert!(self.schedule.poll_timeout() > self.now, "the caller would spin");
                    self.now = self.schedule.poll_timeout().min(end);
                }
            }
        }
    }

    fn next(&mut self) -> Started {
        self.next_until(self.now.saturating_add(ms(60_000))).unwrap()
    }

    fn until(&mut self, end: u64) -> Vec<Started> {
        std::iter::from_fn(|| self.next_until(ms(end))).collect()
    }

    fn resolve(&mut self, id: JobId, names: &[&str]) {
        self.schedule.handle_addresses(id, names.iter().map(|name| name.parse().unwrap()).collect(), self.now);
    }

    fn fail(&mut self, id: JobId, problem: DialProblem) {
        self.schedule.handle_failure(id, problem.into(), self.now);
    }

    fn problem(&self) -> Option<DialProblem> {
        self.schedule.failure().map(|failure| failure.problem)
    }
}

fn places(attempts: &[Started]) -> Vec<(u128, &str)> {
    attempts.iter().map(|attempt| (attempt.at, attempt.address.as_str())).collect()
}

#[test]
fn the_families_alternate_and_each_address_has_a_short_lead() {
    let attempts = World::new(&[SIX, B, A, A]).until(2500);
    assert_eq!(places(&attempts), [(0, A), (250, SIX), (500, B), (2500, A)]);
}

#[test]
fn a_failure_starts_the_next_address_at_once_and_is_not_yet_the_cause() {
    let mut world = World::new(&[A, SIX]);
    let first = world.next();
    world.fail(first.id, DialProblem::WrongKey);
    assert_eq!(places(&[world.next()]), [(0, SIX)]);
    assert_eq!(world.problem(), None);
    world.until(3000);
    assert_eq!(world.problem(), Some(DialProblem::WrongKey));
}

#[test]
fn the_address_that_worked_comes_first_unless_its_connection_was_refused() {
    for (failure, expected) in [(None, SIX), (Some(DialProblem::NoRoom), A)] {
        let mut world = World::new(&[A, SIX]);
        let attempts = world.until(250);
        world.schedule.handle_success(attempts[1].id);
        assert!(!world.schedule.is_pending(attempts[0].id));
        world.schedule.handle_end(Duration::ZERO, failure.map(DialFailure::from), world.now);
        assert_eq!(places(&[world.next()]), [(300, expected)]);
        assert_eq!(world.problem(), failure);
    }
}

#[test]
fn pauses_double_until_a_connection_lasts() {
    let mut world = World::new(&[A]);
    let mut times = Vec::new();
    for was_up in [0, 0, 0, 1999, 0, 0, 0, 0, 2000, 0] {
        let attempt = world.next();
        times.push(attempt.at);
        world.schedule.handle_success(attempt.id);
        world.schedule.handle_end(ms(was_up), None, world.now);
    }
    assert_eq!(times, [0, 50, 150, 350, 750, 1550, 3150, 5150, 7150, 7200]);
}

#[test]
fn a_silent_address_is_tried_from_both_kinds_of_port_with_few_sockets() {
    let mut world = World::new(&[A]);
    let attempts = world.until(10_000);
    let ports: Vec<Port> = attempts.iter().map(|attempt| attempt.port).collect();
    assert_eq!(ports, [Port::Usual, Port::Usual, Port::New, Port::Usual, Port::New, Port::Usual]);
    let pending: Vec<u128> = attempts.iter().filter(|attempt| world.schedule.is_pending(attempt.id)).map(|it| it.at).collect();
    assert_eq!(pending, [0, 8000, 10_000]);
    assert_eq!(world.until(3_600_000).len(), 1795, "it never gives up");
    assert_eq!(world.schedule.deadline, MIN_DEADLINE);
}

#[test]
fn the_first_attempt_after_a_connection_fell_silent_uses_a_new_port() {
    let mut world = World::new(&[A]);
    let first = world.next();
    world.schedule.handle_success(first.id);
    world.schedule.handle_silence(ms(700));
    let second = world.next();
    assert_eq!((second.at, second.port), (700, Port::New));
}

#[test]
fn a_slow_proxy_is_named_and_is_not_asked_again_in_haste() {
    let mut world = World::new(&[A, SIX]);
    let first = world.next();
    world.schedule.handle_step(first.id, Step::Proxy, world.now);
    let second = world.next();
    assert_eq!(second.at, 6000);
    world.fail(second.id, DialProblem::Unreachable);
    assert!(world.schedule.is_pending(first.id));
    assert_eq!(world.schedule.failure(), Some(&Step::Proxy.slowness()));
}

#[test]
fn deadlines_grow_until_a_very_slow_step_fits() {
    let mut world = World::new(&[A]);
    let mut attempts: Vec<Started> = Vec::new();
    let has_waited = |world: &World, attempt: &Started| world.now.as_millis() >= attempt.at.saturating_add(100_000);
    while !attempts.iter().any(|attempt| world.schedule.is_pending(attempt.id) && has_waited(&world, attempt)) {
        assert!(world.now < ms(300_000));
        let attempt = world.next();
        world.schedule.handle_step(attempt.id, Step::Proxy, world.now);
        attempts.push(attempt);
    }
    assert_eq!(world.schedule.deadline, ms(120_000));
}

#[test]
fn the_silence_of_an_old_attempt_does_not_hide_a_newer_answer() {
    let mut world = World::new(&[A]);
    let attempts = world.until(2000);
    world.fail(attempts[1].id, DialProblem::Version);
    world.until(3500);
    world.fail(attempts[0].id, DialProblem::Unreachable);
    assert_eq!(world.problem(), Some(DialProblem::Version));
}

#[test]
fn a_slow_lookup_is_named_and_its_late_answer_is_used() {
    let mut world = World { names: None, ..World::new(&[]) };
    assert!(world.until(25_000).is_empty());
    assert_eq!((world.lookups.len(), world.schedule.failure()), (1, Some(&Step::Lookup.slowness())));
    world.resolve(world.lookups[0], &[A]);
    assert_eq!(places(&[world.next()]), [(25_000, A)]);
}

#[test]
fn known_addresses_do_not_wait_for_the_lookup_and_give_way_to_its_answer() {
    let mut world = World::new(&[A]);
    let first = world.next();
    world.names = None;
    assert_eq!(places(&world.until(7000)), [(2000, A), (4000, A), (6000, A)]);
    world.resolve(world.lookups[1], &[B]);
    assert_eq!(places(&world.until(9000)), [(7000, B), (9000, B)]);
    assert!(world.schedule.is_pending(first.id));
}

#[test]
fn a_slow_attempt_outlasts_rotating_answers_and_silent_ones_do_not_pile_up() {
    let mut world = World { names: None, ..World::new(&[]) };
    let mut attempts: Vec<JobId> = Vec::new();
    for host in 0..12 {
        // Each lookup returns another address. Only the eleventh answers, and is then slow.
        let address = format!("10.0.1.{host}:1");
        let lookup = world.schedule.begin(None, Step::Lookup, world.now);
        world.resolve(lookup, &[address.as_str()]);
        let attempt = world.next();
        assert_eq!(attempt.address, address);
        if host == 10 {
            world.schedule.handle_step(attempt.id, Step::Proxy, world.now);
        }
        attempts.push(attempt.id);
    }
    let pending: Vec<usize> = (0..12).filter(|host| world.schedule.is_pending(attempts[*host])).collect();
    assert_eq!(pending, [0, 1, 2, 3, 4, 5, 6, 10, 11]);
}

#[test]
fn a_failed_lookup_is_the_cause_only_if_the_known_addresses_fail_too() {
    let mut world = World::new(&[A]);
    world.next();
    world.names = None;
    world.until(2000);
    world.fail(world.lookups[1], DialProblem::Unresolved);
    assert_eq!(world.problem(), None);
    assert_eq!(places(&world.until(4000)), [(4000, A)]);
    assert_eq!(world.problem(), Some(DialProblem::Unresolved));
}

#[test]
fn a_name_with_many_addresses_keeps_both_families() {
    let many = (0..100).map(|host| SocketAddr::from(([10, 0, 0, host], 1)));
    let chosen = in_order_of_trial(many.chain([SIX.parse().unwrap()]).collect());
    assert_eq!((chosen.len(), chosen[1].to_string().as_str()), (MAX_ADDRESSES, SIX));
}
