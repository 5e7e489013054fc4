//! Decides which backups to remove.

use crate::backup::manifest::Description;
use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The backups to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Keep this many of the newest backups, and at least one.
    pub keep: u16,
    /// Also keep the last backup of each of this many days (UTC). Days without a backup do not count.
    pub keep_daily: u16,
}

impl Retention {
    /// The numbers of the backups to remove. `backups` is oldest first. Those of another cluster than the newest one's all stay,
    /// so that a successor or a mistaken home cannot displace them.
    pub(crate) fn expired(self, backups: &[Description]) -> Vec<u32> {
        let cluster = backups.last().map(|newest| newest.cluster_id);
        let (mut days, mut expired) = (BTreeSet::new(), Vec::new());
        for (newer, backup) in backups.iter().rev().filter(|backup| Some(backup.cluster_id) == cluster).enumerate() {
            let day = backup.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / DAY_SECONDS;
            let is_daily = days.len() < self.keep_daily.into() && days.insert(day);
            if !is_daily && newer >= self.keep.max(1).into() {
                expired.push(backup.number);
            }
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::Digest;
    use std::time::Duration;

    #[test]
    fn the_newest_the_last_of_each_day_and_those_of_other_clusters_stay() {
        let backup = |(number, hour)| Description {
            number,
            cluster_id: Digest::from_bytes([u8::from(number == 1); 32]),
            time: UNIX_EPOCH + Duration::from_hours(hour),
            last_sequence: 0,
            current: true,
            encrypted: false,
        };
        let backups: Vec<Description> = (1..).zip([0, 23, 24, 47, 240, 241, 242]).map(backup).collect();
        assert_eq!(Retention { keep: 2, keep_daily: 2 }.expired(&backups), [5, 3, 2]);
        assert_eq!(Retention { keep: 1, keep_daily: 0 }.expired(&backups), [6, 5, 4, 3, 2]);
    }
}
