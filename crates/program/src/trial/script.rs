//! A file of calls: one operation on each line, after an optional `@NAME` of its caller. Lines that start with `#!` set the time or
//! the version.

use crate::lines::Call;
use pbft_crypto::{Digest, SecretKey};
use pbft_message::ClientId;
use pbft_text::duration::{self, parse_instant};
use pbft_text::escape;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of calls in a file.
pub const MAX_CALLS: usize = 10_000;
/// Deriving a key is slow.
const MAX_CLIENTS: usize = 10_000;
const DEFAULT_CLIENT: &str = "client";
/// The time at which a trial starts, in microseconds since 1970.
const START_TIME: u64 = 1_800_000_000_000_000;

/// The calls of a file. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    pub(super) stages: Vec<Stage>,
    /// Whether the file sets the time. Otherwise the time advances by itself.
    pub(super) sets_time: bool,
}

/// The calls between two lines that set the time or the version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stage {
    /// The line with which it begins, or 0.
    pub line: usize,
    pub moment: Moment,
    /// Whether it begins with a switch to its version.
    pub is_upgrade: bool,
    pub calls: Vec<ScriptCall>,
}

/// The time and the version of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Moment {
    pub time: u64,
    /// `None` is the version at which the trial starts.
    pub version: Option<u32>,
}

impl Default for Moment {
    fn default() -> Self {
        Self { time: START_TIME, version: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScriptCall {
    pub line: usize,
    /// The line, without the white space around it.
    pub text: String,
    pub call: Call,
}

/// The reason why a text is not a file of calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// It has only comments and blank lines.
    #[error("it has no calls")]
    Empty,
    /// It has more than [`MAX_CALLS`] calls.
    #[error("it has more than {MAX_CALLS} calls")]
    TooManyCalls,
    /// It names too many clients.
    #[error("it names more than {MAX_CLIENTS} clients")]
    TooManyClients,
    /// A name on this line would pass for another.
    #[error("line {0} has a control or invisible character in a word that starts with @: remove it")]
    InvisibleCharacter(usize),
    /// This line starts with `#!`, and sets nothing.
    #[error(
        "line {0} must be `#! wait 1h`, `#! at 2027-02-01T12:00:00Z` or `#! version 2`, with a time or version that does not fall"
    )]
    Setting(usize),
}

impl Script {
    /// Reads the calls. A word `@NAME` after the first stands for that client's key, and `@@` at the start of a word for `@`.
    pub fn parse(text: &str) -> Result<Self, ScriptError> {
        let mut clients = Clients::default();
        let mut script = Self { stages: Vec::new(), sets_time: false };
        let mut stage = Stage::default();
        let mut count = 0_usize;
        let text = text.replace("\r\n", "\n");
        for (line, text) in (1..).zip(text.split(['\n', '\r'])) {
            // Files that were joined have a byte order mark at the start of each.
            let text = text.trim_start_matches('\u{feff}').trim();
            if let Some(setting) = text.strip_prefix("#!").filter(|rest| !rest.starts_with('/')) {
                let next = stage.after(line, setting, count == 0).ok_or(ScriptError::Setting(line))?;
                script.sets_time |= !next.is_upgrade;
                script.stages.push(std::mem::replace(&mut stage, next));
            }
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            count = count.saturating_add(1);
            if count > MAX_CALLS {
                return Err(ScriptError::TooManyCalls);
            }
            if text.split_whitespace().filter_map(client_name).any(|name| escape(name) != name) {
                return Err(ScriptError::InvisibleCharacter(line));
            }
            let (first, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
            let (name, operation) = client_name(first).map_or((DEFAULT_CLIENT, text), |name| (name, rest.trim_start()));
            let (account, user) = name.split_once(':').map_or((name, None), |(account, user)| (account, Some(user.to_owned())));
            let call = Call {
                client: clients.named(name)?.0.to_string(),
                account: Some(account.to_owned()),
                user,
                timer: None,
                operation: clients.expand(operation)?,
            };
            stage.calls.push(ScriptCall { line, text: text.to_owned(), call });
        }
        script.stages.push(stage);
        if count == 0 { Err(ScriptError::Empty) } else { Ok(script) }
    }

    /// The accounts of its callers.
    pub fn accounts(&self) -> BTreeSet<String> {
        self.calls().filter_map(|call| call.call.account.clone()).collect()
    }

    /// The version below that of its first switch, if it has one.
    pub fn version_before_switches(&self) -> Option<u32> {
        self.stages.iter().find_map(|stage| stage.moment.version).map(|first| first.saturating_sub(1).max(1))
    }

    pub(super) fn calls(&self) -> impl Iterator<Item = &ScriptCall> {
        self.stages.iter().flat_map(|stage| &stage.calls)
    }
}

impl Stage {
    /// The stage that a line begins. Before the first call, it may set any time.
    fn after(&self, line: usize, setting: &str, is_first: bool) -> Option<Self> {
        let (name, value) = setting.trim().split_once(char::is_whitespace)?;
        let mut next = Self { line, moment: self.moment, ..Self::default() };
        match name {
            "wait" => {
                next.moment.time = self.moment.time.checked_add(duration::parse(value.trim()).ok()?.as_micros().try_into().ok()?)?
            }
            "at" => next.moment.time = parse_instant(value.trim()).filter(|time| is_first || *time >= self.moment.time)?,
            "version" => {
                next.moment.version = Some(value.trim().parse().ok().filter(|version| *version > self.moment.version.unwrap_or(0))?)
            }
            _ => return None,
        }
        next.is_upgrade = name == "version";
        Some(next)
    }
}

impl ScriptCall {
    /// A call that is in no file.
    pub fn probe(operation: &str) -> Self {
        Self {
            line: 0,
            text: String::new(),
            call: Call { client: client_with_name(DEFAULT_CLIENT).0.to_string(), ..Call::of(operation) },
        }
    }

    /// The call of a timer that falls due at a line.
    pub fn of_timer(line: usize, name: &str, operation: &str) -> Self {
        Self {
            line,
            text: format!("timer {name}: {operation}"),
            call: Call { timer: Some(name.to_owned()), ..Call::of(operation) },
        }
    }
}

#[derive(Default)]
struct Clients<'a>(BTreeMap<&'a str, ClientId>);

impl<'a> Clients<'a> {
    fn named(&mut self, name: &'a str) -> Result<ClientId, ScriptError> {
        let client = *self.0.entry(name).or_insert_with(|| client_with_name(name));
        if self.0.len() > MAX_CLIENTS { Err(ScriptError::TooManyClients) } else { Ok(client) }
    }

    /// Replaces the names in an operation, and keeps the white space between its words.
    fn expand(&mut self, operation: &'a str) -> Result<String, ScriptError> {
        let mut expanded = String::new();
        for piece in operation.split_inclusive(char::is_whitespace) {
            let (word, space) = piece.split_at(piece.trim_end().len());
            match client_name(word) {
                Some(name) => expanded.push_str(&self.named(name)?.to_string()),
                None => expanded.push_str(word.strip_prefix('@').filter(|rest| rest.starts_with('@')).unwrap_or(word)),
            }
            expanded.push_str(space);
        }
        Ok(expanded)
    }
}

fn client_name(word: &str) -> Option<&str> {
    word.strip_prefix('@').filter(|name| !name.is_empty() && !name.starts_with('@'))
}

fn client_with_name(name: &str) -> ClientId {
    let seed = Digest::of("pbft service test", &[name.as_bytes()]);
    ClientId(SecretKey::from_seed(seed.as_bytes()).public())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_may_name_its_client_and_others() {
        let script = Script::parse("# note\n@alice pay @bob 5\n\ntotal  now\n@bob\n@@home a@b @").unwrap();
        let found: Vec<_> = script.calls().map(|call| (call.line, &call.call.client, call.call.operation.as_str())).collect();
        let [alice, bob, client] = &["alice", "bob", "client"].map(|name| client_with_name(name).to_string());
        let payment = format!("pay {bob} 5");
        assert_eq!(found, [(2, alice, payment.as_str()), (4, client, "total  now"), (5, bob, ""), (6, client, "@home a@b @")]);
    }

    #[test]
    fn a_file_from_windows_gives_the_same_calls() {
        assert_eq!(Script::parse("\u{feff}@alice open\r\n\r\ntotal\r\n").unwrap(), Script::parse("@alice open\n\ntotal").unwrap());
    }

    #[test]
    fn indentation_other_spaces_and_other_line_ends_give_the_same_calls() {
        let calls = |text| {
            Vec::from_iter(
                Script::parse(text).unwrap().calls().map(|call| (call.line, call.call.client.clone(), call.call.operation.clone())),
            )
        };
        for text in [
            "\t# note\n@alice\topen\n@bob \t total",
            "  # note\n  @alice   open  \n\t@bob total\t",
            "# note\n@alice\u{a0}open\n\u{feff}@bob\u{3000}total",
            "# note\r@alice open\r@bob total\r",
        ] {
            assert_eq!(calls(text), calls("# note\n@alice open\n@bob total"), "{text:?}");
        }
        assert_eq!(calls("pay\t@bob\t5")[0].2, format!("pay\t{}\t5", client_with_name("bob")));
    }

    #[test]
    fn a_name_with_an_invisible_character_is_refused() {
        assert_eq!(Script::parse("@alice open\npay @alice\u{200b} 5"), Err(ScriptError::InvisibleCharacter(2)));
    }

    #[test]
    fn lines_set_the_caller_the_time_and_the_version() {
        let script = Script::parse("#! at 1970-01-01T00:00:01Z\n@bank:ann a\n#! wait 1m\n#!version 2\nb").unwrap();
        let stages = script.stages.iter().skip(1).map(|stage| (stage.moment.time, stage.moment.version, stage.calls.len()));
        assert_eq!(Vec::from_iter(stages), [(1_000_000, None, 1), (61_000_000, None, 0), (61_000_000, Some(2), 1)]);
        assert_eq!(script.calls().next().unwrap().call.user.as_deref(), Some("ann"));
        assert_eq!(Vec::from_iter(script.accounts()), ["bank", "client"]);
        for setting in ["wait", "wait 5", "at 1999-01-01T00:00:00Z", "at noon", "version 0", "sleep 1s"] {
            assert_eq!(Script::parse(&format!("a\n#! {setting}")), Err(ScriptError::Setting(2)), "{setting}");
        }
    }

    #[test]
    fn the_number_of_calls_is_limited() {
        assert_eq!(Script::parse("# nothing\n"), Err(ScriptError::Empty));
        assert_eq!(Script::parse(&"a\n".repeat(MAX_CALLS)).unwrap().calls().count(), MAX_CALLS);
        assert_eq!(Script::parse(&"a\n".repeat(MAX_CALLS + 1)), Err(ScriptError::TooManyCalls));
    }
}
