//! The reference model of clock reports and the certified clock (R25).

use pbft_message::{ClientId, Configuration, Request, SequenceNumber};
use pbft_protocol::service::ClockReading;
use std::collections::BTreeMap;

/// From store version 3 on, only these bits of a report's timestamp are the clock.
const CLOCK_MASK: u64 = (1 << 53) - 1;

/// The timestamp of each replica's last executed report, or 0.
#[derive(Default)]
pub struct Reports(BTreeMap<ClientId, u64>);

impl Reports {
    /// Whether a request of this client is a report. A replica keeps its entry in the client table after its removal.
    pub fn admits(&mut self, client: ClientId, configuration: &Configuration) -> bool {
        if configuration.store_version() >= 2 && configuration.replica_with(client.0).is_some() {
            self.0.entry(client).or_default();
        }
        self.0.contains_key(&client)
    }

    /// Records a report. Returns its reading if it is a clock report, and the certified clock if there is one.
    pub fn execute(&mut self, report: &Request, configuration: &Configuration) -> (Option<ClockReading>, Option<u64>) {
        self.0.insert(report.client, report.timestamp.0);
        let (members, mask) = (configuration.amended(), if configuration.store_version() >= 3 { CLOCK_MASK } else { u64::MAX });
        let executed = report.operations.each().next().and_then(|operation| operation.strip_prefix(b"clock")?.try_into().ok());
        let reading =
            executed.filter(|_| configuration.replica_with(report.client.0).is_some()).map(|executed| ClockReading::Report {
                replica: report.client,
                clock: report.timestamp.0 & mask,
                executed: SequenceNumber(u64::from_le_bytes(executed)),
                epoch: configuration.epoch(),
                max_faulty: members.max_faulty(),
            });
        let clock_of = |key| self.0.get(&ClientId(key)).map_or(0, |timestamp| timestamp & mask);
        let mut clocks: Vec<u64> = members.replicas.iter().map(|entry| clock_of(entry.signing_key)).collect();
        clocks.sort_unstable_by(|one, other| other.cmp(one));
        (reading, Some(clocks[members.max_faulty()]).filter(|certified| *certified > 0))
    }
}
