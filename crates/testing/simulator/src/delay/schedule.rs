//! The adversary's schedule: a few rules, each of which repeats its moves without end.

/// The adversary acts this many times in a base timeout. A schedule counts time in these *ticks*.
pub const TICKS_PER_TIMEOUT: u32 = 50;

/// Everything that the faulty replicas do, beyond sending heartbeats and joining the votes of correct replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The lowest of the f consecutive ids that the adversary holds. With 0, it leads the first f views.
    pub first_liar: u32,
    /// The ticks for which a faulty primary holds back its NEW-VIEW.
    pub new_view_delay: u32,
    pub rules: Vec<Rule>,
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
    /// This many ticks before a correct backup would find the primary late.
    BeforeDeadline(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    /// As primary, proposes a batch after leaving out `skip` unused sequence numbers.
    Propose {
        content: Content,
        skip: u32,
        to: Audience,
    },
    /// As primary, proposes null requests up to the next checkpoint.
    FillInterval {
        to: Audience,
    },
    /// As primary, announces a proposal of the maximum size.
    Announce {
        to: Audience,
    },
    /// Sends its PREPAREs and COMMITs only to these replicas from now on.
    VoteTo(Audience),
    /// Relays requests of the adversary's own client.
    Relay {
        content: Content,
        to: Audience,
    },
    Suspect {
        to: Audience,
    },
    /// Asks for the next view, and tells these replicas that it waits there.
    AskForNextView {
        to: Audience,
    },
    /// Holds the messages of correct replicas to these replicas for one tick.
    DelayLinks {
        to: Audience,
    },
}

/// The requests in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Null,
    /// The oldest waiting requests of each correct client.
    Oldest(u32),
    /// The newest waiting request of each correct client.
    Newest,
    /// All waiting requests, except those of the first client.
    AllButVictim,
    /// New requests of the adversary's own client.
    Junk {
        requests: u32,
        bytes: usize,
    },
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
}

impl Schedule {
    /// Whether it orders useless requests, which look like load to the backups.
    pub fn pads(&self) -> bool {
        let mut moves = self.rules.iter().flat_map(|rule| &rule.moves);
        moves.any(|one| matches!(one, Move::Propose { content: Content::Junk { .. } | Content::Replay, .. }))
    }

    /// The schedules that lack one of this one's moves.
    pub fn simplifications(&self) -> Vec<Self> {
        let mut all = Vec::new();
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
