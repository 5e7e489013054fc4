//! The simulated clients. A correct one runs the library's session and coalescer; a Byzantine one has a valid key.

mod gateway;
mod hostile;
mod liar;
mod operations;
mod program_reads;
mod queries;
mod reads;
mod receipts;
mod requests;

pub use gateway::{Gateways, Latest, draw_gateway_command};
pub use hostile::{draw_hostile_commands, draw_login};
pub use operations::Operations;

use crate::genesis::client_key;
use crate::plan::Plan;
use gateway::SentCommand;
use pbft_crypto::seeded::Rng;
use pbft_message::{Authenticator, Blob, Genesis, Timestamp};
use pbft_protocol::Bandwidth;
use pbft_protocol::session::{Coalescer, Session};
use queries::{AwaitedReceipt, OpenProgramRead, OpenRead};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The number of times that each client of a hostile account sends commands.
const HOSTILE_ROUNDS: u64 = 24;

pub struct Client {
    pub id: u32,
    pub session: Session,
    pub lies: bool,
    is_operator: bool,
    /// The number of requests still to submit.
    pub remaining: u64,
    /// The number of times that it will yet try to exceed its rights.
    pub hostile_rounds: u64,
    /// Whether the next submission is already in the event queue.
    pub submit_scheduled: bool,
    /// Whether it submits its operations one by one, to the coalescer.
    pub coalesces: bool,
    pub operations: Operations,
    /// The number of calls so far, and of those that have ended.
    calls: u64,
    pub ended_calls: u64,
    coalescer: Coalescer<Call>,
    /// The plain requests that wait for room in the session.
    queued: VecDeque<Vec<(Blob, Call)>>,
    in_flight: BTreeMap<Timestamp, InFlight>,
    read: Option<OpenRead>,
    program_read: Option<OpenProgramRead>,
    reads_sent: u64,
    pub reads_accepted: u64,
    receipt: Option<AwaitedReceipt>,
}

/// An application's call with one operation. It must take effect at most once, in however many requests it is sent.
struct Call {
    id: u64,
    purpose: Purpose,
}

/// The receiver of a call's result.
pub enum Purpose {
    /// Only the reference model checks it.
    Workload,
    Gateway(SentCommand),
    Change,
}

struct InFlight {
    calls: Vec<(Blob, Call)>,
    is_coalesced: bool,
}

impl Client {
    pub fn new(id: u32, plan: &Plan, authenticator: &Authenticator, rng: Rng) -> Self {
        let lies = (plan.clients - plan.lying_clients..plan.clients).contains(&id);
        let is_operator = id >= plan.clients;
        Self {
            id,
            session: session(id, authenticator.clone(), plan.min_bandwidth),
            lies,
            is_operator,
            remaining: if lies || is_operator { plan.requests.min(30) } else { plan.requests },
            hostile_rounds: if plan.activities.has_accounts && !lies && !is_operator { HOSTILE_ROUNDS } else { 0 },
            submit_scheduled: false,
            coalesces: plan.activities.coalesces,
            operations: Operations::new(id, plan, rng),
            calls: 0,
            ended_calls: 0,
            coalescer: Coalescer::default(),
            queued: VecDeque::new(),
            in_flight: BTreeMap::new(),
            read: None,
            program_read: None,
            reads_sent: 0,
            reads_accepted: 0,
            receipt: None,
        }
    }

    /// The replicas and parameters of the newest epoch that it knows.
    pub fn members(&self) -> Arc<Genesis> {
        self.session.chain().head().amended().clone()
    }

    /// Whether it is a correct client that uses the store.
    pub const fn is_ordinary(&self) -> bool {
        !self.lies && !self.is_operator
    }

    /// Whether it waits for no result and no receipt.
    pub fn is_idle(&self) -> bool {
        self.calls == self.ended_calls && self.session.in_flight() == 0 && self.receipt.is_none()
    }

    /// Replaces the session, as if a new process had taken over the client's home without knowing its earlier requests.
    pub fn restart(&mut self, authenticator: &Authenticator, min_bandwidth: Bandwidth) {
        self.session = session(self.id, authenticator.with_chain(self.session.chain().clone()), min_bandwidth);
    }

    fn new_call(&mut self, purpose: Purpose) -> Call {
        self.calls += 1;
        Call { id: u64::from(self.id) << 32 | self.calls, purpose }
    }
}

fn session(client: u32, authenticator: Authenticator, min_bandwidth: Bandwidth) -> Session {
    let mut session = Session::new(authenticator, client_key(client));
    session.set_min_bandwidth(min_bandwidth);
    session
}
