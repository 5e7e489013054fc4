//! A devnet as its controls know it: its processes, links and keys.
//!
//! The [`Cluster`] and its links number replicas in order of creation. Such a *slot* differs from the replica's id once a member has
//! been removed, so ids are translated through the signing key.

use super::action::ClusterAction;
use super::dispatch::{Job, QUEUE_CAPACITY, controls};
use super::logs::follow_logs;
use super::requests::Requests;
use super::socket::Socket;
use crate::live_view::hub::Hub;
use crate::live_view::monitor::{KnownStrategy, Local, LocalReplica, Monitor, ProcessState, Supervisor};
use crate::live_view::now;
use crate::live_view::server::{ControlError, Server};
use crate::testnet::cluster::{configured_client, free_ports};
use crate::trace::Collector;
use crate::{Cluster, Link};
use pbft_admin::ceremony::Names;
use pbft_byzantine::Strategy;
use pbft_client::Client;
use pbft_crypto::PublicKey;
use pbft_message::{Chain, Epoch, ReplicaId};
use pbft_os::command::failure::Failure;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

/// The most replicas that the page can show.
pub const MAX_REPLICAS: u32 = 10;
/// Time allowed for the replicas' reports. The queries bypass the emulated links.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_millis(240);

/// The ports of the replicas that the page may add. Emulated links must know them from the start.
#[derive(Default)]
pub struct Spare {
    pub addresses: Vec<SocketAddr>,
    pub proxies: Vec<SocketAddr>,
}

impl Spare {
    /// Reserves ports for the replicas that a network with these `addresses` and `proxies` lacks.
    pub fn reserve(addresses: &[SocketAddr], proxies: &[SocketAddr]) -> Result<Self, Failure> {
        let taken = [addresses, proxies].concat();
        let ports = || (addresses.len()..MAX_REPLICAS as usize).map(|_| unused_port(&taken)).collect::<Result<_, _>>();
        Ok(Self { addresses: ports()?, proxies: ports()? })
    }
}

/// A free port that is not `taken`. The ports of a restarted network look free while its replicas are down.
pub(super) fn unused_port(taken: &[SocketAddr]) -> Result<SocketAddr, Failure> {
    loop {
        if let Some(port) = free_ports(1)?.pop().filter(|port| !taken.contains(port)) {
            return Ok(port);
        }
    }
}

/// A member that the devnet started.
#[derive(Clone, Copy)]
pub(super) struct Member {
    pub id: ReplicaId,
    pub slot: ReplicaId,
    pub key: PublicKey,
}

/// The state that the controls change, by slot.
#[derive(Default)]
pub(super) struct Slots {
    pub keys: BTreeMap<ReplicaId, PublicKey>,
    pub paused: BTreeSet<ReplicaId>,
    /// The lower slot comes first.
    pub cut: BTreeSet<(ReplicaId, ReplicaId)>,
}

/// Runs the controls and the live view of a devnet. No borrow of a cell lasts across an `await`.
pub struct Testbed<'a, 'c> {
    pub(super) cluster: &'a RefCell<&'c mut Cluster>,
    /// A client that bypasses the emulated links.
    pub(super) observer: Client,
    pub(super) collector: Arc<Collector>,
    /// The page's clients. Without a page there are none, because they would use up connections of the user's keys.
    pub(super) requests: Option<Arc<Requests>>,
    /// The properties of a link that is not cut.
    pub(super) link: Link,
    pub(super) slots: RefCell<Slots>,
    busy: RefCell<Option<String>>,
    hub: Arc<Hub>,
}

impl<'a, 'c> Testbed<'a, 'c> {
    /// Takes control of a cluster whose replicas are running and connected to `collector`.
    pub fn new(
        cluster: &'a RefCell<&'c mut Cluster>,
        observer: Client,
        collector: Arc<Collector>,
        link: Link,
        has_page: bool,
    ) -> Result<Self, Failure> {
        let started = cluster.borrow();
        let keys = started.replicas().zip(started.genesis.replicas.iter().map(|entry| entry.signing_key)).collect();
        let mut requests = None;
        if has_page {
            let load_client = configured_client(&started, started.client_homes.len().saturating_sub(1))?;
            requests = Some(Arc::new(Requests::new(configured_client(&started, 0)?, load_client, collector.clone())));
        }
        let slots = RefCell::new(Slots { keys, ..Slots::default() });
        Ok(Self { cluster, observer, collector, requests, link, slots, busy: RefCell::default(), hub: Hub::new() })
    }

    /// Serves the socket, and the page if there is one. Never returns.
    pub async fn run(&self, socket: &Socket, server: Option<Server>) {
        let (jobs, queue) = mpsc::channel(QUEUE_CAPACITY);
        let _collector = AbortOnDropHandle::new(tokio::spawn(self.collector.clone().run(self.hub.clone())));
        let page = async {
            if let Some((server, requests)) = server.zip(self.requests.as_ref()) {
                self.serve_page(server, requests, jobs.clone()).await;
            }
        };
        tokio::join!(page, socket.serve(&jobs), self.perform_jobs(queue), self.follow_epochs());
    }

    async fn serve_page(&self, server: Server, requests: &Arc<Requests>, jobs: mpsc::Sender<Job>) {
        let controls = controls(requests.clone(), jobs);
        let _server = AbortOnDropHandle::new(tokio::spawn(server.serve(self.hub.clone(), Some(controls))));
        let addresses = self.cluster.borrow().addresses.iter().map(SocketAddr::to_string).collect();
        let supervisor = Supervisor {
            local: &|chain| self.local(chain),
            recipients: &|signature| self.collector.recipients(signature),
            set_rate: &|rate, executed| self.collector.set_rate(rate, executed),
            take_latencies: &|| requests.take_latencies(),
        };
        let monitor = Monitor {
            hub: &self.hub,
            client: self.observer.clone(),
            addresses,
            names: Names::default(),
            timeout: QUERY_TIMEOUT,
            supervisor: Some(supervisor),
        };
        let logs = self.hub.while_watched(|| follow_logs(&self.hub, &self.observer, || self.logs()));
        tokio::join!(monitor.run(), logs);
    }

    async fn perform_jobs(&self, mut queue: mpsc::Receiver<Job>) {
        while let Some((action, done)) = queue.recv().await {
            let began = now();
            let result = self.perform(action).await;
            self.busy.replace(None);
            if let Ok(text) = &result {
                self.hub.event(began, "control", None, None, text);
            }
            let _ = done.send(result);
        }
    }

    async fn perform(&self, action: ClusterAction) -> Result<String, ControlError> {
        match action {
            ClusterAction::Kill { replica } => Ok(self.kill(self.member(replica)?)),
            ClusterAction::Pause { replica } => self.set_paused(self.member(replica)?, true),
            ClusterAction::Resume { replica } => self.set_paused(self.member(replica)?, false),
            ClusterAction::Restart { replica } => self.restart(self.member(replica)?).await,
            ClusterAction::Lie { replica, strategy } => self.lie(self.member(replica)?, &strategy).await,
            ClusterAction::Cut { a, b } => self.set_cut(self.member(a)?, self.member(b)?, true),
            ClusterAction::Heal { a, b } => self.set_cut(self.member(a)?, self.member(b)?, false),
            ClusterAction::Isolate { replica } => self.isolate(self.member(replica)?),
            ClusterAction::Add => self.add().await,
            ClusterAction::Replace { replica } => self.replace(self.member(replica)?).await,
            ClusterAction::Reset => self.reset().await,
            ClusterAction::Stage { replica, lie } => self.stage(self.member(replica)?, lie).await,
        }
    }

    async fn follow_epochs(&self) {
        loop {
            let chain = self.observer.chain();
            let next = Epoch(chain.epoch().0.saturating_add(1));
            self.collector.set_chain(chain);
            if self.observer.wait_for_epoch(next, Duration::MAX).await.is_none() {
                return;
            }
        }
    }

    /// Describes the running action on the page.
    pub(super) fn set_busy(&self, text: &str) {
        self.busy.replace(Some(text.to_owned()));
    }

    pub(super) fn members(&self) -> Vec<Member> {
        self.members_in(&self.observer.chain())
    }

    fn members_in(&self, chain: &Chain) -> Vec<Member> {
        let member =
            |(slot, key): (&ReplicaId, &PublicKey)| Some(Member { id: chain.head().replica_with(*key)?, slot: *slot, key: *key });
        self.slots.borrow().keys.iter().filter_map(member).collect()
    }

    pub(super) fn member(&self, id: ReplicaId) -> Result<Member, ControlError> {
        let member = self.members().into_iter().find(|member| member.id == id);
        member.ok_or_else(|| ControlError::Invalid(format!("this devnet runs no replica {id}")))
    }

    pub(super) fn process(&self, member: Member) -> ProcessState {
        match self.cluster.borrow().pid(member.slot) {
            None => ProcessState::Killed,
            Some(_) if self.slots.borrow().paused.contains(&member.slot) => ProcessState::Paused,
            Some(_) => ProcessState::Running,
        }
    }

    fn logs(&self) -> Vec<(ReplicaId, PathBuf)> {
        self.members().iter().map(|member| (member.id, self.cluster.borrow().log_path(member.slot))).collect()
    }

    fn local(&self, chain: &Chain) -> Local {
        let members = self.members_in(chain);
        let id = |slot: &ReplicaId| members.iter().find(|member| member.slot == *slot).map(|member| member.id);
        let replica = |member: &Member| {
            let lie = self.collector.lie(member.key).map(|lie| lie.to_string());
            let is_traced = self.collector.is_tracing(member.key);
            (member.id, LocalReplica { process: self.process(*member), lie, is_traced })
        };
        let known = |strategy: &Strategy| KnownStrategy { name: strategy.name(), description: strategy.summary() };
        Local {
            replicas: members.iter().map(replica).collect(),
            cut: self.slots.borrow().cut.iter().filter_map(|(a, b)| id(a).zip(id(b))).collect(),
            load: self.requests.as_ref().is_some_and(|requests| requests.has_load()),
            busy: self.busy.borrow().clone(),
            strategies: Strategy::ALL.iter().map(known).collect(),
        }
    }
}
