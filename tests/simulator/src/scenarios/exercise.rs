//! Continues a run on the reference store alone, with more commands and wilder clocks than a cluster could order in that time.
//!
//! A command costs no signature here, so every run can fill the map until it is cleaned, let long leases expire, and change guards
//! under pending joint writes. The oracle checks each step as it does for agreed batches.

use crate::checks::store::{Oracle, SECOND};
use crate::clients::{Latest, Operations, draw_gateway_command, draw_hostile_commands, draw_login};
use crate::genesis::{client_entry, replica_entry};
use crate::operators::draw_policy_edits;
use crate::plan::{APPROVERS, Activities, Plan};
use crate::service::CLOCK_OPERATION;
use crate::world::World;
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{ClientId, Epoch, PolicyChange, SequenceNumber, ServiceSettings, codec};
use pbft_protocol::service::{ClockReading, Context};
use pbft_services::kv::{Action, Command, ImportPage, Invocation, KeyRange, NEWEST_STORE_VERSION, Put};

const BATCHES: u64 = 150;
const CLIENTS: u32 = 5;
const LEASES: u64 = 8;
/// A quota under which the history soon exceeds its budget.
const TIGHT_QUOTA: u64 = 128 << 10;
/// All times are multiples of this, so that they often meet a limit exactly.
const TIME_UNIT: u64 = SECOND / 2;

struct Exercise<'a> {
    oracle: &'a mut Oracle,
    rng: Rng,
    /// The current batch and client.
    context: Context,
    /// The time that most clocks show.
    clock: u64,
    /// The last report of each of four replicas.
    reports: [u64; 4],
    epoch: Epoch,
    operations: Operations,
}

impl World {
    /// Afterwards the reference store differs from the replicas', so no cluster phase may follow.
    pub fn exercise_store(&mut self) {
        // A range of the large values would exceed the limit on results, which the model lacks.
        if self.plan.is_wide_area || self.verdict.violation().is_some() {
            return;
        }
        self.trace.note(self.now, || "the reference store continues alone".to_owned());
        let settings = self.chain().head().service_settings();
        let clock = self.latest_clock().next_multiple_of(TIME_UNIT);
        let sequence = self.history.reference.through();
        let epoch = self.history.reference.epoch();
        let mut exercise = Exercise {
            oracle: &mut self.history.reference.store,
            rng: self.rng.fork(),
            context: Context { client: client_entry(0).signing_key, time: clock, sequence, max_result_bytes: 1 << 20 },
            clock,
            reports: [clock; 4],
            epoch,
            operations: Operations::new(0, &Plan { keys: 8, value_bytes: 0, ..self.plan.clone() }, self.rng.fork()),
        };
        exercise.oracle.leave_cluster();
        if exercise.has_policy() || self.rng.percent(50) {
            exercise.run_with_accounts();
        } else {
            exercise.run_with_many_keys(settings);
        }
    }
}

impl Exercise<'_> {
    fn has_policy(&self) -> bool {
        self.oracle.model.access.revision > 0
    }

    fn run_with_many_keys(&mut self, settings: ServiceSettings) {
        self.oracle.configure(ServiceSettings { version: settings.version.max(2), ..settings });
        let upgrade_at = self.rng.below(BATCHES);
        let keys = self.rng.pick(&[40, 100, 300]);
        for batch in 0..BATCHES {
            if batch == upgrade_at {
                let quota_bytes = self.rng.pick(&[settings.quota_bytes, TIGHT_QUOTA]);
                self.oracle.configure(ServiceSettings { version: NEWEST_STORE_VERSION, quota_bytes });
            }
            self.begin_batch();
            self.use_lease();
            let model = &self.oracle.model;
            let latest =
                Latest { revision: model.revision(), compacted: model.floor().compacted, last_lease: LEASES, clock: self.clock };
            let command = draw_gateway_command(&mut self.rng, &latest);
            self.execute(&command);
            self.report_clocks();
            self.leave_garbage(keys);
        }
    }

    fn run_with_accounts(&mut self) {
        if !self.has_policy() {
            // Store version 3 is the first with accounts, and checks some rights with other code than version 4.
            self.oracle.configure(ServiceSettings { version: self.oracle.model.version().max(3), ..Activities::NONE.store });
            self.begin_batch();
            // The model of rights knows only a few keys, and expects an author for each version.
            self.execute(&Command::Action(Action::Put(Put::new("k0", ""))));
            self.execute(&Command::Action(Action::Delete { keys: KeyRange::prefix(""), previous: false }));
            self.execute(&Command::Compact { revision: self.oracle.model.revision() });
        }
        self.oracle.configure(ServiceSettings { version: self.oracle.model.version(), quota_bytes: TIGHT_QUOTA });
        for batch in 0..BATCHES {
            if batch == BATCHES / 2 {
                self.oracle.configure(ServiceSettings { version: NEWEST_STORE_VERSION, quota_bytes: TIGHT_QUOTA });
            }
            self.begin_batch();
            if !self.has_policy() || self.rng.percent(40) {
                self.change_policy();
            }
            if self.rng.percent(10) {
                self.oracle.revoke_client(&self.context, client_entry(self.rng.below(CLIENTS.into()) as u32).signing_key);
            }
            for _ in 0..12 {
                self.try_rights();
            }
            self.rewrite_hot_key();
            // With few reports, joint writes live long enough to meet a change of the policy.
            if self.rng.percent(25) {
                self.report_clocks();
            }
        }
    }

    fn change_policy(&mut self) {
        let access = &self.oracle.model.access;
        let edits = codec::encode(&draw_policy_edits(&mut self.rng, access, CLIENTS));
        // Only the executor checks the target and the signatures.
        let change = PolicyChange {
            cluster: Digest::ZERO,
            epoch: self.epoch,
            configuration: Digest::ZERO,
            revision: access.revision,
            edits,
        };
        let approvers = APPROVERS.map(|id| client_entry(id).signing_key).collect();
        let _ = self.oracle.change_policy(&self.context, &change, approvers);
    }

    /// Lets the last client try to push the others out of the history.
    fn rewrite_hot_key(&mut self) {
        let put = Put::new(self.rng.pick(&["k2", "k3"]), "h".repeat(self.rng.pick(&[50, 300, 1500])));
        (0..4).for_each(|_| self.execute(&put.clone().into()));
    }

    fn execute(&mut self, command: &Command) {
        self.oracle.execute(&self.context, &command.encode());
    }

    fn begin_batch(&mut self) {
        match self.rng.below(40) {
            0 => self.clock += self.draw_step(),
            1 | 2 => self.clock -= self.draw_step(),
            _ => self.clock += self.rng.below(3) * TIME_UNIT,
        }
        let proposed = self.read_clock();
        self.context.sequence = self.context.sequence.next();
        self.context.time = proposed.max(self.context.time + 1);
        // No clock is right here, so only the exact deadlines are checked, and not the promise in real time.
        self.oracle.begin_batch(self.context.sequence, proposed, self.context.time, u64::MAX);
    }

    /// Draws a difference between clocks, near the limits of R25.
    fn draw_step(&mut self) -> u64 {
        self.rng.pick(&[2, 30, 60, 120, 120, 200, 400]) * SECOND + self.rng.below(2) * TIME_UNIT
    }

    fn read_clock(&mut self) -> u64 {
        match self.rng.below(20) {
            0 => self.clock + self.draw_step(),
            1 => self.clock - self.draw_step(),
            _ => self.clock + self.rng.below(3) * TIME_UNIT,
        }
    }

    fn report_clocks(&mut self) {
        self.epoch.0 += u64::from(self.rng.percent(5));
        for _ in 0..self.rng.below(4) {
            let replica = self.rng.index(self.reports.len());
            self.reports[replica] = self.read_clock();
            self.oracle.observe_report(ClockReading::Report {
                replica: ClientId(replica_entry(replica as u32).signing_key),
                clock: self.reports[replica],
                executed: SequenceNumber(self.context.sequence.0.saturating_sub(self.rng.between(1, 3))),
                epoch: self.epoch,
                max_faulty: 1,
            });
            let mut sorted = self.reports;
            sorted.sort_unstable();
            self.oracle.advance_clock(sorted[2], self.context.time);
        }
    }

    /// Writes small entries that last beside a large one that does not, so that only the cleaner can free their segment.
    fn leave_garbage(&mut self, keys: u64) {
        for _ in 0..2 {
            let key = format!("cold/{}", self.rng.below(keys));
            let value = "c".repeat(self.rng.index(150));
            let action = match self.rng.below(10) {
                0 => Action::Delete { keys: KeyRange::prefix(key), previous: true },
                1 => Action::Put(Put { lease: Some(self.rng.between(1, LEASES)), ..Put::new(key, value) }),
                _ => Action::Put(Put { previous: true, ..Put::new(key, value) }),
            };
            self.execute(&Command::Action(action));
        }
        let value = "h".repeat(self.rng.between(200, 900) as usize);
        self.execute(&Command::Action(Action::Put(Put::new("hot", value))));
        // A removal pays for so little cleaning that the batch ends with the cleaner inside a segment.
        if self.rng.percent(60) {
            self.execute(&Command::Action(Action::Delete { keys: KeyRange::key("hot"), previous: false }));
        }
    }

    fn use_lease(&mut self) {
        let id = self.rng.between(1, LEASES);
        let sent = self.read_clock();
        let command = match self.rng.below(12) {
            0..5 => Command::Grant { id, ttl: self.rng.pick(&[1, 2, 3, 5, 10, 60, 61, 100]), sent },
            5..9 => Command::Renew { id, sent },
            9 => Command::Revoke { id },
            10 if self.oracle.model.version() >= 3 => Command::LeasesByExpiry,
            _ => Command::TimeToLive { id, keys: true },
        };
        self.execute(&command);
    }

    fn try_rights(&mut self) {
        let client = client_entry(self.rng.below(CLIENTS.into()) as u32).signing_key;
        self.context.client = client;
        let model = &self.oracle.model;
        let login = draw_login(&mut self.rng, &model.access, client);
        let commands = match self.rng.below(30) {
            0..3 => return self.send_operation(),
            // The model has no imports. A store with keys refuses one, but checks the rights first.
            3 if !model.entries(&KeyRange::prefix(""), model.revision()).is_empty() => {
                let removed = vec![self.operations.key().into_bytes().into()];
                vec![Command::Import(ImportPage { removed, ..ImportPage::default() })]
            }
            _ => draw_hostile_commands(&mut self.rng, model, client, self.clock),
        };
        for command in commands {
            self.oracle.execute(&self.context, &Invocation { login: login.clone(), command }.encode());
        }
    }

    fn send_operation(&mut self) {
        let operation = self.operations.draw_request(1).remove(0);
        if *operation != *CLOCK_OPERATION {
            self.oracle.execute(&self.context, &operation);
        }
    }
}
