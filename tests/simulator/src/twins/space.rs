//! Maps an index to a Twins scenario by reading it as a mixed-radix number.
//!
//! Indices are dealt round-robin to the families and their parts, and stride through each part.

use std::sync::{Arc, LazyLock};

const MAX_GROUPS: u8 = 3;
const ROUNDS: [u32; 4] = [2, 3, 4, 5];
/// Round durations. With a base timeout of 0.5 s, they allow zero, one and two view changes.
const MILLIS: [u64; 3] = [400, 800, 1500];
/// A prime larger than every prime factor of a part's size, so that multiplying by it permutes the part's indices.
const STRIDE: u128 = 0x9E37_79B9_7F4A_7C55;

/// The group of each process.
type Partition = Vec<u8>;

/// The scenarios with the same replicas, twins and number of rounds.
pub struct Part {
    replicas: u32,
    twins: Vec<u32>,
    rounds: u32,
    /// The partitions of the first round, without those that differ only by swapping the copies of a twin.
    first: Arc<Vec<Partition>>,
    /// The partitions of later rounds, in which the copies are no longer interchangeable.
    later: Arc<Vec<Partition>>,
}

/// The parts with the same number of replicas and of twins.
type Family = Vec<Part>;

pub(super) static FAMILIES: LazyLock<Vec<Family>> = LazyLock::new(|| {
    [(4, 1), (5, 1), (6, 1), (7, 1), (7, 2)]
        .into_iter()
        .map(|(replicas, count)| twin_sets(replicas, count).iter().flat_map(|twins| Part::of(replicas, twins)).collect())
        .collect()
});

pub fn scenario(index: u64) -> TwinsScenario {
    let families: Vec<u128> = FAMILIES.iter().map(|family| family.iter().map(Part::size).sum()).collect();
    let (family, rank) = deal(&families, u128::from(index));
    let parts = &FAMILIES[family];
    let sizes: Vec<u128> = parts.iter().map(Part::size).collect();
    let (part, rank) = deal(&sizes, rank);
    parts[part].scenario(rank)
}

/// Deals indices round-robin to piles of these sizes, skipping full piles. Returns the pile of `index` and its rank there.
fn deal(sizes: &[u128], index: u128) -> (usize, u128) {
    let mut left = index;
    let mut dealt = 0;
    loop {
        let open: Vec<usize> = (0..sizes.len()).filter(|pile| sizes[*pile] > dealt).collect();
        // The index is below the sum of the sizes, so at least one pile is open.
        let lowest = open.iter().map(|pile| sizes[*pile]).min().unwrap_or(dealt);
        let turns = (lowest - dealt) * open.len() as u128;
        if left < turns {
            let count = open.len() as u128;
            return (open[(left % count) as usize], dealt + left / count);
        }
        left -= turns;
        dealt = lowest;
    }
}

impl Part {
    /// The parts with these twins, one for each number of rounds.
    pub fn of(replicas: u32, twins: &[u32]) -> Vec<Self> {
        let later = Arc::new(partitions(replicas as usize + twins.len()));
        let first = later.iter().filter(|partition| is_canonical(partition, replicas, twins)).cloned().collect();
        let first = Arc::new(first);
        let part = |rounds| Self { replicas, twins: twins.to_vec(), rounds, first: Arc::clone(&first), later: Arc::clone(&later) };
        ROUNDS.into_iter().map(part).collect()
    }

    pub fn size(&self) -> u128 {
        let kinds = |partitions: &[Partition]| (partitions.len() * MILLIS.len()) as u128;
        kinds(&self.first) * kinds(&self.later).pow(self.rounds - 1)
    }

    pub fn scenario(&self, rank: u128) -> TwinsScenario {
        let mut digits = rank * STRIDE % self.size();
        let mut digit = |radix: usize| {
            let digit = digits % radix as u128;
            digits /= radix as u128;
            digit as usize
        };
        let rounds = (0..self.rounds).map(|round| {
            let partitions = if round == 0 { &self.first } else { &self.later };
            Round { millis: MILLIS[digit(MILLIS.len())], groups: partitions[digit(partitions.len())].clone() }
        });
        TwinsScenario { rounds: rounds.collect(), replicas: self.replicas, twins: self.twins.clone() }
    }
}

/// All sets of `count` replicas.
fn twin_sets(replicas: u32, count: u32) -> Vec<Vec<u32>> {
    let sets = 0..1_u32 << replicas;
    let members = |set: u32| (0..replicas).filter(|id| set >> id & 1 == 1).collect();
    sets.filter(|set| set.count_ones() == count).map(members).collect()
}

/// All partitions of the processes into up to three groups. Groups are numbered in the order of their first members.
fn partitions(processes: usize) -> Vec<Partition> {
    let mut all = vec![Partition::new()];
    for _ in 0..processes {
        all = all.iter().flat_map(extended).collect();
    }
    all
}

fn extended(partition: &Partition) -> impl Iterator<Item = Partition> {
    let next = partition.iter().max().map_or(0, |highest| highest + 1);
    (0..=next.min(MAX_GROUPS - 1)).map(|group| partition.iter().copied().chain([group]).collect())
}

/// Whether this partition is the smallest of those that differ only by swapping the copies of twins.
fn is_canonical(partition: &Partition, replicas: u32, twins: &[u32]) -> bool {
    let exchanged = |set: u32| {
        let mut other = partition.clone();
        for (number, twin) in twins.iter().enumerate().filter(|(number, _)| set >> number & 1 == 1) {
            other.swap(*twin as usize, replicas as usize + number);
        }
        renumbered(&other)
    };
    (0..1_u32 << twins.len()).all(|set| exchanged(set) >= *partition)
}

fn renumbered(partition: &Partition) -> Partition {
    let mut order = Partition::new();
    let mut number = |group: &u8| {
        order.iter().position(|known| known == group).unwrap_or_else(|| {
            order.push(*group);
            order.len() - 1
        }) as u8
    };
    partition.iter().map(&mut number).collect()
}

/// One network partition and its duration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Round {
    /// The group of each process. Only members of the same group can communicate. The twins' second copies come last.
    pub(crate) groups: Vec<u8>,
    /// The duration in milliseconds.
    pub(crate) millis: u64,
}

/// A set of twins and a sequence of network partitions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TwinsScenario {
    /// The number of replicas.
    pub(crate) replicas: u32,
    /// The replicas that run as two processes.
    pub(crate) twins: Vec<u32>,
    /// The partitions that precede the liveness phase.
    pub(crate) rounds: Vec<Round>,
}
