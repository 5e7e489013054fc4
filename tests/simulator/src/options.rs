//! The options that restrict which cluster sizes, Byzantine strategies and faults a seed may draw.

use pbft_byzantine::Lie;
use std::collections::BTreeSet;
use std::str::FromStr;

/// A kind of fault that the simulator can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Messages are lost.
    Loss,
    /// Messages arrive twice, or are replayed much later.
    Duplication,
    /// Messages are delayed and reordered.
    Delay,
    /// A link stalls for a while and then delivers its backlog at once.
    Clog,
    /// Links have limited bandwidth.
    Bandwidth,
    /// The network is partitioned: one replica isolated, two halves, a ring, a bridge, or one-way links.
    Partition,
    /// Replicas crash at any step, and unsynced writes are lost, torn or kept.
    Crash,
    /// Replicas are paused.
    Pause,
    /// Clocks run fast or slow, or are offset.
    Drift,
    /// Disks are slow.
    SlowDisk,
    /// A write or fsync fails. The process exits and restarts from its durable data.
    DiskError,
    /// Disks are full for a while.
    FullDisk,
    /// Bits flip on a faulty replica's disk, or sectors are overwritten with zeros or random bytes.
    RottenDisk,
    /// A journal write of a faulty replica goes to the wrong location.
    MisdirectedWrite,
    /// A journal write of a faulty replica is acknowledged but never performed.
    LostWrite,
    /// Some clients are Byzantine.
    Clients,
    /// A replica restarts with an empty disk, and so forgets its votes.
    Amnesiac,
    /// A replica restarts from an old copy of its disk.
    Rollback,
    /// A replica's service diverges from those of the other replicas.
    Nondeterminism,
    /// Chunk files of a correct replica are damaged or removed, also while it runs.
    RottenChunk,
}

/// The error for a string that is not the name of a [`Fault`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownFault(String);

impl std::fmt::Display for UnknownFault {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<&str> = Fault::ALL.iter().map(|fault| fault.name()).collect();
        write!(formatter, "{} is not a known fault: use all, none, or a comma-separated list of {}", self.0, names.join(", "))
    }
}

impl std::error::Error for UnknownFault {}

impl Fault {
    /// All faults.
    pub const ALL: [Self; 20] = [
        Self::Loss,
        Self::Duplication,
        Self::Delay,
        Self::Clog,
        Self::Bandwidth,
        Self::Partition,
        Self::Crash,
        Self::Pause,
        Self::Drift,
        Self::SlowDisk,
        Self::DiskError,
        Self::FullDisk,
        Self::RottenDisk,
        Self::MisdirectedWrite,
        Self::LostWrite,
        Self::Clients,
        Self::Amnesiac,
        Self::Rollback,
        Self::Nondeterminism,
        Self::RottenChunk,
    ];

    /// The name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Loss => "loss",
            Self::Duplication => "duplication",
            Self::Delay => "delay",
            Self::Clog => "clog",
            Self::Bandwidth => "bandwidth",
            Self::Partition => "partition",
            Self::Crash => "crash",
            Self::Pause => "pause",
            Self::Drift => "drift",
            Self::SlowDisk => "slow-disk",
            Self::DiskError => "disk-error",
            Self::FullDisk => "full-disk",
            Self::RottenDisk => "rotten-disk",
            Self::MisdirectedWrite => "misdirected-write",
            Self::LostWrite => "lost-write",
            Self::Clients => "clients",
            Self::Amnesiac => "amnesiac",
            Self::Rollback => "rollback",
            Self::Nondeterminism => "nondeterminism",
            Self::RottenChunk => "rotten-chunk",
        }
    }

    /// The faults that destroy durable data. A replica that suffers one counts as faulty.
    pub(crate) const DESTRUCTIVE: [Self; 3] = [Self::RottenDisk, Self::MisdirectedWrite, Self::LostWrite];

    /// Parses a list such as `loss,crash`, `all` or `none`.
    pub fn parse_list(text: &str) -> Result<BTreeSet<Self>, UnknownFault> {
        match text {
            "all" => Ok(Self::ALL.into()),
            "none" => Ok(BTreeSet::new()),
            list => list.split(',').map(str::parse).collect(),
        }
    }
}

impl FromStr for Fault {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Self, UnknownFault> {
        Self::ALL.into_iter().find(|fault| fault.name() == text).ok_or_else(|| UnknownFault(text.to_owned()))
    }
}

/// The choices open to a seed. The same seed gives a different run with different options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The number of replicas, or `None` to draw it from the seed.
    pub replicas: Option<u64>,
    /// The Byzantine strategies to draw from. If it is empty, no replica lies.
    pub lies: Vec<Lie>,
    /// The faults to draw from.
    pub faults: BTreeSet<Fault>,
    /// The total number of client requests, or `None` to draw it from the seed.
    pub requests: Option<u64>,
}

impl Default for Options {
    fn default() -> Self {
        let lies = pbft_byzantine::Strategy::ALL
            .into_iter()
            // Only runs with a program draw it, because it is honest in all others.
            .filter(|strategy| *strategy != pbft_byzantine::Strategy::FalseReporter)
            .flat_map(|strategy| [false, true].map(|intermittent| Lie { strategy, intermittent }));
        Self { replicas: None, lies: lies.collect(), faults: Fault::ALL.into(), requests: None }
    }
}
