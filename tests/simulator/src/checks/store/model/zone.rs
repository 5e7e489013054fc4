//! An interval of keys whose history has one floor (R35).

use pbft_message::Blob;
use pbft_services::kv::{Floor, Interval};

#[derive(Clone)]
pub struct Zone {
    pub(super) keys: Interval,
    pub(super) floor: Floor,
    /// The revision after which it got its present bounds. It shares the earlier changes with other zones.
    pub(super) since: u64,
}

impl Zone {
    pub fn of_all_keys() -> Self {
        Self { keys: Interval { start: Blob::default(), end: None }, floor: Floor::default(), since: 0 }
    }

    pub fn holds(&self, key: &Blob) -> bool {
        self.keys.start <= *key && self.keys.end.as_ref().is_none_or(|end| key < end)
    }
}
