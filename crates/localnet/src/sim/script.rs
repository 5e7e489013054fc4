//! The commands of a trace, and their parser. `docs/traces/README.md` describes them for users.

use pbft_message::{ReplicaId, SequenceNumber, View};
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::time::Duration;
use std::vec::IntoIter;

const MAX_REPLICAS: u64 = 16;
const MAX_NAME_CHARS: usize = 32;
const MAX_WAIT: Duration = Duration::from_secs(60);

/// An example of each command.
const EXAMPLES: [&str; 16] = [
    "replicas 7",
    "fast-path off",
    "checkpoint-interval 2",
    "request A to 0",
    "deliver",
    "wait 600ms",
    "lose commit from 0 to 1, 2",
    "heal",
    "crash 0",
    "restart 0",
    "corrupt 0",
    "forge pre-prepare view 0 seq 1 A from 0 to 1, 2",
    "state",
    "hide",
    "show",
    "journal on",
];
const LOSABLE: [&str; 11] =
    ["all", "request", "pre-prepare", "prepare", "commit", "checkpoint", "pace", "suspect", "view-change", "new-view", "committed"];

pub enum Line {
    /// A comment, or an empty line.
    Comment,
    /// The result of an earlier run.
    Result,
    Command(Command),
}

pub enum Command {
    Set(Setting),
    Act(Act),
}

pub enum Setting {
    Replicas(u32),
    FastPath(bool),
    CheckpointInterval(u64),
}

pub enum Act {
    Request { name: String, to: Replicas },
    Deliver,
    Wait(Duration),
    Lose(Loss),
    Heal,
    Crash(ReplicaId),
    Restart(ReplicaId),
    Corrupt(ReplicaId),
    Forge(Forgery),
    State,
    Show(bool),
    ShowJournal(bool),
}

pub enum Replicas {
    All,
    These(BTreeSet<ReplicaId>),
}

impl Replicas {
    pub fn contains(&self, id: ReplicaId) -> bool {
        match self {
            Self::All => true,
            Self::These(ids) => ids.contains(&id),
        }
    }
}

/// The messages that the network loses.
pub struct Loss {
    /// The name of a message, or `all`.
    pub kind: &'static str,
    pub from: Replicas,
    pub to: Replicas,
}

/// A message that a corrupt replica signs.
pub struct Forgery {
    pub phase: Phase,
    pub view: View,
    pub sequence: SequenceNumber,
    pub batch: String,
    pub from: ReplicaId,
    pub to: Replicas,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    PrePrepare,
    Prepare,
    Commit,
}

pub fn parse_line(text: &str) -> Result<Line, String> {
    if text.trim_start().starts_with('|') {
        return Ok(Line::Result);
    }
    let code = text.split('#').next().unwrap_or_default();
    let words: Vec<&str> = code.split(|char: char| char.is_whitespace() || char == ',').filter(|word| !word.is_empty()).collect();
    let mut words = Words(words.into_iter().peekable());
    let Some(verb) = words.0.next() else { return Ok(Line::Comment) };

    let verbs = EXAMPLES.map(|example| example.split(' ').next().unwrap_or_default());
    let Some((verb, example)) = verbs.into_iter().zip(EXAMPLES).find(|(known, _)| known.eq_ignore_ascii_case(verb)) else {
        return Err(format!("{} is not a command: use {}, or begin a comment with #", quoted(verb), verbs.join(", ")));
    };
    let command = parse_command(verb, &mut words).and_then(|command| words.end().map(|()| command));
    command.map(Line::Command).map_err(|problem| format!("{problem}. For example: {example}"))
}

fn parse_command(verb: &str, words: &mut Words<'_>) -> Result<Command, String> {
    let setting = match verb {
        "replicas" => Setting::Replicas(words.number("the number of replicas", 4..=MAX_REPLICAS)? as u32),
        "fast-path" => Setting::FastPath(words.switch()?),
        "checkpoint-interval" => Setting::CheckpointInterval(words.number("an interval", 1..=64)?),
        _ => return parse_act(verb, words).map(Command::Act),
    };
    Ok(Command::Set(setting))
}

fn parse_act(verb: &str, words: &mut Words<'_>) -> Result<Act, String> {
    Ok(match verb {
        "request" => Act::Request { name: words.name()?, to: words.after("to")?.replicas()? },
        "deliver" => Act::Deliver,
        "wait" => Act::Wait(words.time()?),
        "lose" => Act::Lose(Loss { kind: words.one_of(&LOSABLE)?, from: words.optional("from")?, to: words.optional("to")? }),
        "heal" => Act::Heal,
        "crash" => Act::Crash(words.replica()?),
        "restart" => Act::Restart(words.replica()?),
        "corrupt" => Act::Corrupt(words.replica()?),
        "forge" => Act::Forge(parse_forgery(words)?),
        "state" => Act::State,
        "journal" => Act::ShowJournal(words.switch()?),
        _ => Act::Show(verb == "show"),
    })
}

fn parse_forgery(words: &mut Words<'_>) -> Result<Forgery, String> {
    let phase = match words.one_of(&["pre-prepare", "prepare", "commit"])? {
        "pre-prepare" => Phase::PrePrepare,
        "prepare" => Phase::Prepare,
        _ => Phase::Commit,
    };
    Ok(Forgery {
        phase,
        view: View(words.after("view")?.number("a view", 0..=1_000_000)?),
        sequence: SequenceNumber(words.after("seq")?.number("a sequence number", 1..=1_000_000)?),
        batch: words.name()?,
        from: words.after("from")?.replica()?,
        to: words.after("to")?.replicas()?,
    })
}

/// The rest of a line.
struct Words<'a>(Peekable<IntoIter<&'a str>>);

impl Words<'_> {
    /// Takes the next word, which `parse` must accept as `expected`.
    fn take<T>(&mut self, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, String> {
        let word = self.0.next().ok_or_else(|| format!("expected {expected}, but the line ends"))?;
        parse(word).ok_or_else(|| format!("expected {expected}, but found {}", quoted(word)))
    }

    fn one_of(&mut self, choices: &[&'static str]) -> Result<&'static str, String> {
        let expected = if let [only] = choices { quoted(only) } else { format!("one of {}", choices.join(", ")) };
        self.take(&expected, |word| choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(word)))
    }

    fn after(&mut self, keyword: &'static str) -> Result<&mut Self, String> {
        self.one_of(&[keyword])?;
        Ok(self)
    }

    fn skip(&mut self, keyword: &str) -> bool {
        self.0.next_if(|word| word.eq_ignore_ascii_case(keyword)).is_some()
    }

    fn switch(&mut self) -> Result<bool, String> {
        Ok(self.one_of(&["on", "off"])? == "on")
    }

    fn number(&mut self, what: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
        let expected = format!("{what} from {} to {}", range.start(), range.end());
        self.take(&expected, |word| word.parse().ok().filter(|number| range.contains(number)))
    }

    fn name(&mut self) -> Result<String, String> {
        let is_name = |word: &str| word.chars().count() <= MAX_NAME_CHARS && word.chars().all(char::is_alphanumeric);
        self.take(&format!("a name of up to {MAX_NAME_CHARS} letters and digits"), |word| is_name(word).then(|| word.to_owned()))
    }

    fn replica(&mut self) -> Result<ReplicaId, String> {
        self.take("a replica's number", |word| word.parse().ok().map(ReplicaId))
    }

    fn replicas(&mut self) -> Result<Replicas, String> {
        if self.skip("all") {
            return Ok(Replicas::All);
        }
        let mut ids = BTreeSet::from([self.replica()?]);
        while self.0.peek().is_some_and(|word| word.starts_with(|char: char| char.is_ascii_digit())) {
            ids.insert(self.replica()?);
        }
        Ok(Replicas::These(ids))
    }

    /// The replicas after `keyword`, or all if it is absent.
    fn optional(&mut self, keyword: &str) -> Result<Replicas, String> {
        if self.skip(keyword) { self.replicas() } else { Ok(Replicas::All) }
    }

    fn time(&mut self) -> Result<Duration, String> {
        let parse = |word: &str| match word.strip_suffix("ms") {
            Some(number) => number.parse().ok().map(Duration::from_millis),
            None => Duration::try_from_secs_f64(word.strip_suffix('s')?.parse().ok()?).ok(),
        };
        self.take("a time of up to 60s, with the unit ms or s", |word| parse(word).filter(|time| *time <= MAX_WAIT))
    }

    fn end(&mut self) -> Result<(), String> {
        self.0.next().map_or(Ok(()), |word| Err(format!("expected the end of the line, but found {}", quoted(word))))
    }
}

fn quoted(word: &str) -> String {
    format!("{:?}", word.chars().take(MAX_NAME_CHARS * 2).collect::<String>())
}
