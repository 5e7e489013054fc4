//! Opens the journals that release 0.1.1 could leave behind when a replica's keys were rotated (R22).

use crate::epoch_log::hand_off_in;
use pbft_message::Authenticator;
use pbft_protocol::agreement::Record;

/// The positions of the records that follow the last hand-off, but belong to the epoch that the replica had left.
///
/// That release went on journaling for a moment after it had retired. These records are no promises of the `current` epoch.
pub fn late_records(records: &[Record], current: &Authenticator) -> Vec<usize> {
    let start = records.iter().rposition(|record| hand_off_in(record).is_some()).map_or(0, |last| last.saturating_add(1));
    // A replica that skips epochs journals their hand-offs in a row.
    let first_hand_off = records.iter().take(start).rev().map_while(hand_off_in).last();
    let Some(ended) = first_hand_off.and_then(|hand_off| current.in_epoch(hand_off.epoch())) else { return Vec::new() };
    let is_valid = |record: &Record, authenticator: &Authenticator| record.clone().verify(0, authenticator).is_ok();
    let candidates = records.iter().enumerate().skip(start).take_while(|(_, record)| is_valid(record, &ended));
    candidates.filter(|(_, record)| !is_valid(record, current)).map(|(position, _)| position).collect()
}
