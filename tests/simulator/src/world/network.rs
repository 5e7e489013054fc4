//! A simulated network that delays, drops and duplicates messages and can be partitioned.

use crate::plan::NetworkConditions;
use pbft_crypto::seeded::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One end of a link: a replica process or a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    Process(u32),
    Client(u32),
}

/// Decides whether, when and how often each message arrives.
#[derive(Debug)]
pub struct Network {
    pub conditions: NetworkConditions,
    /// The factor by which bodies stand for larger ones on a link with limited bandwidth.
    pub body_scale: usize,
    /// The longest transmission time of one frame in the lane for votes. Only a VIEW-CHANGE or a NEW-VIEW is large there.
    pub slowest_view_message: Duration,
    rng: Rng,
    /// Directed links that drop everything.
    cut: BTreeSet<(Endpoint, Endpoint)>,
    /// Directed links that hold back their messages until the given time.
    clogged: BTreeMap<(Endpoint, Endpoint), Duration>,
}

impl Network {
    pub fn new(conditions: NetworkConditions, rng: Rng) -> Self {
        Self {
            conditions,
            body_scale: 1,
            slowest_view_message: Duration::ZERO,
            rng,
            cut: BTreeSet::new(),
            clogged: BTreeMap::new(),
        }
    }

    /// The arrival times of a message that leaves now: none if it is lost, several if it is duplicated.
    pub fn arrivals(&mut self, now: Duration, from: Endpoint, to: Endpoint) -> Vec<Duration> {
        if self.cut.contains(&(from, to)) || self.rng.permille(self.conditions.loss) {
            return Vec::new();
        }
        let mut arrives = now + self.delay();
        if let Some(until) = self.clogged.get(&(from, to)) {
            arrives = arrives.max(*until);
        }
        let mut arrivals = vec![arrives];
        if self.rng.permille(self.conditions.duplication) {
            arrivals.push(arrives + self.delay());
        }
        if self.rng.permille(self.conditions.replay) {
            arrivals.push(arrives + self.rng.micros(500_000, 5_000_000));
        }
        arrivals
    }

    fn delay(&mut self) -> Duration {
        let (low, high) = self.conditions.delay;
        if self.rng.permille(self.conditions.late) {
            return self.rng.micros(high, 5_000_000);
        }
        self.rng.micros(low, high)
    }

    /// The shortest round trip.
    pub const fn round_trip(&self) -> Duration {
        Duration::from_micros(self.conditions.delay.0 * 2)
    }

    /// Restores all links and ends loss, duplication and long delays.
    pub fn heal(&mut self) {
        self.conditions = NetworkConditions::calm();
        self.restore_links();
    }

    pub fn restore_links(&mut self) {
        self.cut.clear();
        self.clogged.clear();
    }

    pub fn cut(&mut self, from: u32, to: u32) {
        self.cut.insert((Endpoint::Process(from), Endpoint::Process(to)));
    }

    /// Cuts a client off from a process, in both directions.
    pub fn cut_client(&mut self, client: u32, process: u32) {
        self.cut.insert((Endpoint::Client(client), Endpoint::Process(process)));
        self.cut.insert((Endpoint::Process(process), Endpoint::Client(client)));
    }

    /// Drops a client's requests to a process. Replies still reach the client.
    pub fn cut_from_client(&mut self, client: u32, process: u32) {
        self.cut.insert((Endpoint::Client(client), Endpoint::Process(process)));
    }

    /// Restores all links of a client.
    pub fn restore_client(&mut self, client: u32) {
        let own = Endpoint::Client(client);
        self.cut.retain(|(from, to)| *from != own && *to != own);
    }

    pub fn restore_link(&mut self, from: u32, to: u32) {
        self.cut.remove(&(Endpoint::Process(from), Endpoint::Process(to)));
    }

    /// Whether messages take longer than on a local network.
    pub const fn is_slow(&self) -> bool {
        self.conditions.delay.1 > 1000
    }

    pub fn is_cut(&self, from: u32, to: u32) -> bool {
        self.cut.contains(&(Endpoint::Process(from), Endpoint::Process(to)))
    }

    /// Whether a client's messages reach a process, and its answers come back.
    pub fn connects_client(&self, client: u32, process: u32) -> bool {
        let (client, process) = (Endpoint::Client(client), Endpoint::Process(process));
        !self.cut.contains(&(client, process)) && !self.cut.contains(&(process, client))
    }

    pub fn clog(&mut self, from: Endpoint, to: Endpoint, until: Duration) {
        self.clogged.insert((from, to), until);
    }

    /// Cuts all links between these groups, in both directions.
    pub fn separate(&mut self, groups: &[Vec<u32>]) {
        for (index, group) in groups.iter().enumerate() {
            for other in groups.iter().skip(index + 1).flatten() {
                for member in group {
                    self.cut(*member, *other);
                    self.cut(*other, *member);
                }
            }
        }
    }

    /// Lets a client's requests reach only the processes in `to`. Replies from all processes still reach it.
    pub fn restrict_client(&mut self, client: u32, to: &[u32], processes: u32) {
        (0..processes).filter(|process| !to.contains(process)).for_each(|process| self.cut_from_client(client, process));
    }

    /// Cuts random links between clients and processes, in one direction or both.
    pub fn partition_clients(&mut self, clients: u32, processes: u32) {
        for client in 0..clients {
            let mut all: Vec<u32> = (0..processes).collect();
            self.rng.shuffle(&mut all);
            let some = self.rng.between(1, u64::from(processes)) as usize;
            match self.rng.below(4) {
                0 => self.restrict_client(client, &all[..1], processes),
                1 => self.restrict_client(client, &all[..some], processes),
                2 => all[some..].iter().for_each(|process| self.cut_client(client, *process)),
                _ => {}
            }
        }
    }

    /// Partitions the processes in a randomly chosen shape, and returns a description for the trace.
    pub fn partition(&mut self, processes: u32) -> &'static str {
        let mut all: Vec<u32> = (0..processes).collect();
        self.rng.shuffle(&mut all);
        match self.rng.below(5) {
            0 => {
                let rest = all.split_off(1);
                self.separate(&[all, rest]);
                "isolates one process"
            }
            1 => {
                let at = self.rng.between(1, u64::from(processes) - 1) as usize;
                let rest = all.split_off(at);
                self.separate(&[all, rest]);
                "splits the cluster in two"
            }
            2 => {
                let count = all.len();
                for (position, one) in all.iter().enumerate() {
                    for (other_position, other) in all.iter().enumerate() {
                        let distance = position.abs_diff(other_position);
                        if distance > 1 && distance != count - 1 {
                            self.cut(*one, *other);
                        }
                    }
                }
                "leaves a ring"
            }
            3 => {
                let rest = all.split_off(1);
                let (left, right) = rest.split_at(rest.len() / 2);
                self.separate(&[left.to_vec(), right.to_vec()]);
                "leaves one process as a bridge"
            }
            _ => {
                let at = self.rng.between(1, u64::from(processes) - 1) as usize;
                let (senders, others) = all.split_at(at);
                for from in senders {
                    others.iter().for_each(|to| self.cut(*from, *to));
                }
                "cuts links in one direction"
            }
        }
    }
}
