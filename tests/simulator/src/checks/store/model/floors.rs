//! The model of how far back the history of each key reaches (R35).
//!
//! The store may choose how much a zone loses once it exceeds its share. The model checks that each loss was allowed, adopts it, and
//! then expects exact answers above the floor.

use super::Model;
use super::access::interval_bits;
use super::zone::Zone;
use pbft_services::kv::{Event, Floor, Interval, KeyRange, Zones};

/// The smallest budgets for records and for values, with the chunks of a simulation.
const MIN_RECORDS_BYTES: usize = 32 << 10;
const MIN_VALUES_BYTES: usize = 2 << 10;
/// The bytes that a change counts for beyond two copies of its key and the replaced value.
const RECORD_OVERHEAD: usize = 240;
/// The part of a value that counts as part of its record.
const VALUE_BYTES_IN_RECORD: usize = 1 << 10;

impl Model {
    /// The highest floor of any key in a range.
    pub fn floor_of(&self, keys: &KeyRange) -> Floor {
        let touched = self.zones.iter().filter(|zone| zone.holds(&keys.start) || keys.contains(&zone.keys.start));
        touched.map(|zone| zone.floor).max().expect("the zones cover all keys")
    }

    /// The floor above which no key has lost a change.
    pub fn floor(&self) -> Floor {
        self.floor_of(&KeyRange::prefix(""))
    }

    pub(super) fn lowest_floor(&self) -> Floor {
        self.zones.iter().map(|zone| zone.floor).min().expect("there is a zone")
    }

    pub(super) fn raise_floors(&mut self, floor: Floor) {
        for zone in &mut self.zones {
            zone.floor = zone.floor.max(floor);
        }
    }

    /// Adopts the store's zones, and returns the keys of those whose floors have risen.
    pub fn follow_zones(&mut self, found: &Zones) -> Result<Vec<Interval>, String> {
        let ends = found.iter().skip(1).map(|next| Some(next.start.clone())).chain([None]);
        let mut zones = Vec::new();
        let mut risen = Vec::new();
        for (zone, end) in found.iter().zip(ends) {
            let keys = Interval { start: zone.start.clone(), end };
            let old = self.zones.iter().find(|old| old.holds(&keys.start)).expect("the zones cover all keys");
            if zone.floor != old.floor {
                if zone.floor < old.floor || (zone.floor.compacted > old.since && !self.exceeds_share(old)) {
                    return Err(format!("the history of {keys} goes from {:?} to {:?} within its share", old.floor, zone.floor));
                }
                risen.push(keys.clone());
            }
            let since = if keys == old.keys { old.since } else { self.revision() };
            zones.push(Zone { keys, floor: zone.floor, since });
        }
        self.zones = zones;
        Ok(risen)
    }

    /// Whether each account and each guard covers a zone either wholly or not at all.
    pub fn zones_follow_policy(&self) -> bool {
        let written = self.access.accounts.iter().map(|account| account.keys.write);
        let mut ranges = written.chain(self.access.guards.iter().map(|guard| interval_bits(&guard.keys)));
        ranges.all(|range| self.zones.iter().map(|zone| interval_bits(&zone.keys)).all(|zone| [0, zone].contains(&(zone & range))))
    }

    fn exceeds_share(&self, zone: &Zone) -> bool {
        let kept = || {
            (zone.floor.oldest_event..=self.revision())
                .flat_map(|revision| self.events(revision))
                .filter(|event| zone.holds(&event.key))
        };
        let value_bytes = |event: &Event| event.previous.as_ref().map_or(0, |entry| entry.value.len());
        let bytes: usize = kept().map(|event| RECORD_OVERHEAD + 2 * event.key.len() + value_bytes(event)).sum();
        let values: usize = kept().map(|event| value_bytes(event).saturating_sub(VALUE_BYTES_IN_RECORD)).sum();
        // Each split may leave one more queue behind.
        let shares = 2 * self.zones.len() - 1;
        let of_quota = self.settings.quota_bytes as usize / 16;
        bytes * shares > of_quota.max(MIN_RECORDS_BYTES) || values * shares > of_quota.max(MIN_VALUES_BYTES)
    }
}
