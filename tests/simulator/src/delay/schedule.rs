//! The adversary's schedule: a few rules, each with a trigger and its moves.

/// The adversary acts this many times in a base timeout. A schedule counts time in these *ticks*.
pub const TICKS_PER_TIMEOUT: u32 = 50;
pub const HOSTILE_CLIENTS: u32 = 4;

/// Everything that the faulty replicas and clients do, beyond sending PACE and joining the votes of correct replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    /// The lowest of the f consecutive ids that the adversary holds. With 0, it leads the first f views.
    pub first_liar: u32,
    /// The ticks for which a faulty primary holds back its NEW-VIEW.
    pub new_view_delay: u32,
    /// The tick at which the correct clients send their requests.
    pub requests_at: u32,
    /// The tick from which the liars no longer vote.
    pub abstains_at: Option<u32>,
    /// Whether its batch times start in the past, and advance faster than the clock.
    pub backdates: bool,
    pub machines: Machines,
    pub rules: Vec<Rule>,
}

/// The conditions of the correct replicas. A number is a position among them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Machines {
    /// The replica that executes at half the speed.
    pub slow: Option<u32>,
    /// The replica that is paused for half of the time.
    pub stalling: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub trigger: Trigger,
    pub moves: Vec<Move>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// At intervals of this many ticks.
    Every(u32),
    /// Once, at this tick.
    At(u32),
    /// Whenever a correct primary has done its periodic work.
    AfterStatus,
    /// This many ticks before a correct backup's patience with a request ends.
    BeforeDeadline(u32),
    /// This many ticks after a liar has opened its view.
    InOffice(u32),
    /// This many ticks after a correct primary has taken over from a liar.
    OutOfOffice(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// As primary, proposes `count` batches after leaving out `skip` unused sequence numbers.
    Propose { content: Content, count: u32, skip: u32, to: Audience },
    /// As primary, proposes null requests up to the next checkpoint.
    FillInterval { to: Audience },
    /// As primary, announces a proposal of the maximum size.
    Announce { to: Audience },
    /// Sends its PREPAREs, COMMITs and CHECKPOINTs only to these replicas from now on.
    VoteTo(Audience),
    /// Relays requests of the adversary's own client.
    Relay { content: Content, to: Audience },
    /// Lets one of the hostile clients send requests.
    Submit { client: u32, content: Content, to: Audience },
    /// Signs no further checkpoint.
    WithholdCheckpoints,
    /// Claims in a STATUS to have executed the whole log, and to serve every batch.
    Boast { to: Audience },
    /// Sends each of these replicas the next committed batches that it lacks.
    Serve { count: u32, to: Audience },
    /// Tells each of these replicas that it has begun to send the next committed batches that it lacks, and never ends.
    Trickle { to: Audience },
    /// Tells these replicas that it wishes for the view that is this far ahead.
    Wish { ahead: u32, to: Audience },
    /// From now on, tells these replicas that it avoids f correct ones, starting at a position.
    Avoid { first: u32, to: Audience },
    /// As primary, leaves its view.
    Resign,
    /// Asks for the next view, and tells these replicas that it waits there.
    AskForNextView { to: Audience },
    /// Holds the messages of correct replicas to these replicas for one tick.
    DelayLinks { to: Audience },
}

/// The requests in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Null,
    /// The oldest waiting requests of each correct client, and the replicas' clock reports.
    Oldest(u32),
    /// The newest waiting request of each correct client.
    Newest,
    /// All waiting requests and clock reports, except those of the first client.
    AllButVictim,
    /// New requests of the adversary's own client.
    Junk {
        requests: u32,
        bytes: usize,
    },
    /// A request of the adversary's own client that takes long to execute.
    Costly,
    /// The requests of the previous batch.
    Replay,
}

/// A subset of the correct replicas. A number is a position among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    All,
    Only(u32),
    /// All but f, starting at this one.
    AllBut(u32),
    /// All but the f that are closest to suspecting the primary.
    AllButMostImpatient,
    Primary,
    Backups,
    Nobody,
}

impl Schedule {
    /// Whether it has useless requests ordered, which look like load to the backups.
    pub fn pads(&self) -> bool {
        self.moves().any(|one| {
            matches!(
                one,
                Move::Submit { .. } | Move::Propose { content: Content::Junk { .. } | Content::Costly | Content::Replay, .. }
            )
        })
    }

    /// Whether it has requests ordered that take long to execute.
    pub fn is_costly(&self) -> bool {
        self.moves().any(|one| {
            matches!(one, Move::Submit { content: Content::Costly, .. } | Move::Propose { content: Content::Costly, .. })
        })
    }

    pub fn moves(&self) -> impl Iterator<Item = &Move> {
        self.rules.iter().flat_map(|rule| &rule.moves)
    }

    /// The schedules that lack one of this one's moves or conditions.
    pub fn simplifications(&self) -> Vec<Self> {
        let mut all = vec![
            Self { backdates: false, ..self.clone() },
            Self { abstains_at: None, ..self.clone() },
            Self { machines: Machines::default(), ..self.clone() },
        ];
        all.retain(|simpler| simpler != self);
        for (rule, Rule { moves, .. }) in self.rules.iter().enumerate() {
            for position in 0..moves.len() {
                let mut simpler = self.clone();
                simpler.rules[rule].moves.remove(position);
                simpler.rules.retain(|rule| !rule.moves.is_empty());
                all.push(simpler);
            }
        }
        all
    }
}
