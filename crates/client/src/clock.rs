//! The source of request timestamps: the wall clock, raised above a floor if earlier requests are ahead of it (R2).

use pbft_message::Timestamp;
use pbft_os::{Kind, create_directory, parent_directory, read_text};
use pbft_text::Limit;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The floor's file is one line: this prefix and two numbers.
const PREFIX: &str = "pbft timestamp floor 1: ";
const LIMIT: Limit = Limit { name: "a timestamp floor", bytes: 128 };
const KIND: Kind = Kind { name: LIMIT.name, private: false, replaces: Some(|start| start.starts_with(PREFIX.as_bytes())) };

/// A timestamp that later requests must exceed, and the wall clock when it was learned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Floor {
    timestamp: u64,
    learned_at: u64,
}

impl Floor {
    /// Timestamps above the floor follow the clock, so that processes which share a key do not choose the same ones. They do so
    /// at half its speed, so that the clock catches up.
    fn raise(self, wall: u64) -> u64 {
        let elapsed = wall.saturating_sub(self.learned_at);
        wall.max(self.timestamp.saturating_add(1).saturating_add(elapsed / 2))
    }

    /// Returns `None` if the file is missing or damaged, or the clock was set back again. The floor is then learned anew.
    fn read(path: &Path, wall: u64) -> Option<Self> {
        let text = read_text(path, LIMIT).ok()?;
        let (timestamp, learned_at) = text.strip_prefix(PREFIX)?.trim().split_once(' ')?;
        Some(Self { timestamp: timestamp.parse().ok()?, learned_at: learned_at.parse().ok()? })
            .filter(|floor| floor.learned_at <= wall)
    }

    fn write(self, path: &Path) -> io::Result<()> {
        create_directory(parent_directory(path))?;
        match KIND.write(path, format!("{PREFIX}{} {}\n", self.timestamp, self.learned_at).as_bytes()) {
            // Another process was refused at the same time.
            Err(_) if Self::read(path, u64::MAX).is_some_and(|saved| saved.timestamp >= self.timestamp) => Ok(()),
            written => written,
        }
    }
}

/// The clock that a client's handles and its driver share.
#[derive(Debug)]
pub(crate) struct Clock {
    /// The file that keeps the floor for later processes.
    file: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    floor: Floor,
    write_error: Option<String>,
}

impl Clock {
    pub fn new(file: Option<PathBuf>) -> Self {
        let floor = file.as_ref().and_then(|file| Floor::read(file, wall_micros())).unwrap_or_default();
        Self { file, state: Mutex::new(State { floor, write_error: None }) }
    }

    /// The lowest timestamp for a new request.
    pub fn now(&self) -> u64 {
        self.state().floor.raise(wall_micros())
    }

    /// Continues above `timestamp`, unless the clock is past it already.
    pub fn raise_above(&self, timestamp: Timestamp) {
        let floor = Floor { timestamp: timestamp.0, learned_at: wall_micros() };
        let mut state = self.state();
        if floor.timestamp < state.floor.raise(floor.learned_at) {
            return;
        }
        let write = |file: &PathBuf| floor.write(file).err().map(|error| format!("cannot write {}: {error}", file.display()));
        *state = State { floor, write_error: self.file.as_ref().and_then(write) };
        if let Some(error) = &state.write_error {
            tracing::warn!(event = "timestamp_floor_not_saved", "{error}, so the first request after a restart may be refused");
        }
    }

    /// Describes the lead of the timestamps over the wall clock, if there is one.
    pub fn describe_lead(&self) -> Option<String> {
        let (state, wall) = (self.state(), wall_micros());
        let next = state.floor.raise(wall);
        let lead = Duration::from_secs(next.saturating_sub(wall).div_ceil(1_000_000));
        let remedy = match &state.write_error {
            None => "later requests continue above them".to_owned(),
            Some(error) => format!("{error}, so later commands need a --timestamp above {next}"),
        };
        let lead = (!lead.is_zero()).then(|| pbft_text::duration::display(lead))?;
        Some(format!("this client's earlier requests are {lead} ahead of its clock, which was fast then or is slow now; {remedy}"))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The wall clock in microseconds since 1970.
fn wall_micros() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000_000;

    #[test]
    fn timestamps_advance_from_the_floor_until_the_clock_catches_up() {
        let floor = Floor { timestamp: 1_100, learned_at: 1_000 };
        assert_eq!([900, 1_000, 1_100, 1_202, 1_300].map(|wall| floor.raise(wall)), [1_101, 1_101, 1_151, 1_202, 1_300]);
        assert_eq!(Floor::default().raise(1_000), 1_000);
    }

    #[test]
    fn the_floor_is_kept_for_later_processes_and_never_lowered() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("state/floor");
        let (clock, ahead) = (Clock::new(Some(file.clone())), wall_micros() + DAY);
        clock.raise_above(Timestamp(5));
        assert_eq!((file.exists(), clock.describe_lead()), (false, None));
        clock.raise_above(Timestamp(ahead));
        clock.raise_above(Timestamp(ahead - DAY / 2));
        assert!(clock.now() > ahead && Clock::new(Some(file.clone())).now() > ahead);
        assert_eq!(Floor::read(&file, 7), None, "the clock was set back again");
        std::fs::write(&file, "damaged").unwrap();
        assert!(Clock::new(Some(file)).now() < ahead);
    }

    #[test]
    fn a_floor_that_cannot_be_saved_is_used_and_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (clock, ahead) = (Clock::new(Some(file.path().join("floor"))), wall_micros() + DAY);
        clock.raise_above(Timestamp(ahead));
        let description = clock.describe_lead().unwrap();
        assert!(clock.now() > ahead && description.contains("cannot write") && description.contains("--timestamp above"));
    }
}
