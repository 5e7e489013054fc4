//! The source of the reports that `pbft status`, `top` and `doctor` show: every replica, or one replica's view of the others.

mod error;
mod local_replica;
mod raised_timeout;

pub use error::ObserverError;
pub(crate) use local_replica::MAX_SILENCE_MS;
pub use local_replica::{LocalReplica, NOT_VOTING, Reports};
pub use raised_timeout::{RaisedTimeout, RaisedTimeouts};

use crate::diagnosis::evidence::Proof;
use crate::diagnosis::postings::Postings;
use pbft_client::{Client, ClientErrorKind};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::call::{LANDLOCK_QUESTION, USED_BYTES_QUESTION};
use pbft_message::{
    Address, Chain, Epoch, Evidence, FastPathReport, Genesis, HandOff, Lie, LinkReport, PROGRAM_QUESTION, ProgramStatus, ReplicaId,
    ReplicaReport, TimeoutReport, codec,
};
use pbft_network::DialProblem;
use pbft_protocol::service::Usage;
use pbft_services::kv::{ACCESS_STORE_VERSION, AccountStatus, Query, has_store, is_store};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The state of each program, according to its replica.
pub type Programs = BTreeMap<ReplicaId, ProgramStatus>;

/// Minimum time that the replicas get to answer a query.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum time that a quorum gets to connect, once f + 1 replicas have.
const CONNECT_GRACE: Duration = Duration::from_secs(2);
/// Interval between checks for new connections.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout of the second attempt to fetch evidence.
const EVIDENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Read-only access to a cluster.
pub struct Observer {
    /// The addresses in the home's `config.toml`.
    configured: Vec<String>,
    /// The time that the replicas get to connect and to answer.
    pub timeout: Duration,
    source: Source,
}

enum Source {
    Client(Client),
    /// A replica has no client keys, and connecting with its own keys would replace its connections.
    Replica(Box<LocalReplica>),
}

impl Observer {
    /// Observes through a client. `configured` holds the addresses of the genesis's replicas.
    pub const fn of_client(client: Client, configured: Vec<String>, timeout: Duration) -> Self {
        Self { configured, timeout, source: Source::Client(client) }
    }

    /// Observes the cluster as one replica sees it.
    pub fn of_replica(replica: LocalReplica, timeout: Duration) -> Self {
        Self { configured: replica.config.replicas.clone(), timeout, source: Source::Replica(Box::new(replica)) }
    }

    /// The client, unless this is one replica's view.
    pub const fn client(&self) -> Option<&Client> {
        match &self.source {
            Source::Client(client) => Some(client),
            Source::Replica(_) => None,
        }
    }

    /// The hand-offs up to the newest epoch seen so far. Replica ids in all results are those of this epoch.
    pub fn chain(&self) -> Chain {
        match &self.source {
            Source::Client(client) => client.chain(),
            Source::Replica(replica) => replica.chain(),
        }
    }

    /// That epoch's replicas and parameters.
    pub fn members(&self) -> Arc<Genesis> {
        self.chain().head().amended().clone()
    }

    /// Their addresses (`host:port`), indexed by replica id.
    pub fn addresses(&self) -> Vec<String> {
        let address = |address: &Address| match self.source {
            Source::Client(_) => address.for_clients(&self.configured).cloned(),
            Source::Replica(_) => address.for_replicas(&self.configured).cloned(),
        };
        self.chain().head().addresses().iter().map(|one| address(one).unwrap_or_default()).collect()
    }

    /// Brings the chain up to date.
    async fn refresh(&self) -> Result<(), ObserverError> {
        match &self.source {
            Source::Client(client) => drop(client.refresh_chain(self.timeout).await),
            Source::Replica(replica) => drop(replica.fetch().await?),
        }
        Ok(())
    }

    /// Brings the chain up to date. Fails without a quorum, because the others may then be in a later epoch.
    pub async fn confirm_epoch(&self) -> Result<(), ObserverError> {
        match &self.source {
            Source::Client(_) => {
                self.wait_for_quorum(self.timeout).await?;
                self.refresh().await?;
                // The connections to the replicas of a new epoch may still be in the making.
                self.wait_for_quorum(self.timeout).await
            }
            Source::Replica(replica) if replica.reports().await?.len() >= self.members().quorum() => Ok(()),
            Source::Replica(_) => Err(ObserverError::CutOff),
        }
    }

    /// Adds hand-offs to a replica's chain, for when the replica does not answer. Those that do not extend it are ignored.
    pub fn learn_hand_offs(&self, hand_offs: &[HandOff]) {
        if let Source::Replica(replica) = &self.source {
            replica.learn_hand_offs(hand_offs);
        }
    }

    /// The replica whose view this is, if it is not a client's. Reports on the others then hold only their view and progress.
    pub fn seen_by(&self) -> Option<ReplicaId> {
        match &self.source {
            Source::Client(_) => None,
            Source::Replica(replica) => Some(replica.id()),
        }
    }

    /// Waits until a client is connected to a quorum.
    pub(crate) async fn wait_for_quorum(&self, time: Duration) -> Result<(), ObserverError> {
        let Source::Client(client) = &self.source else { return Ok(()) };
        client.wait_for_quorum(time).await.map_err(|error| match error.kind(client.is_locked_out()) {
            ClientErrorKind::LockedOut => ObserverError::LockedOut(error),
            _ => ObserverError::NotConnected(error),
        })
    }

    /// Waits for a quorum of connections, but less than the timeout if f + 1 replicas show that the links are fast. Returns the
    /// time that those took to connect, or zero if they did not.
    pub async fn wait_for_connections(&self) -> Duration {
        let Source::Client(client) = &self.source else { return Duration::ZERO };
        let began = Instant::now();
        let weak_quorum = async {
            while client.connected().len() < self.members().weak_quorum() {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            connected = client.wait_for_quorum(self.timeout) => return connected.map_or(Duration::ZERO, |()| began.elapsed()),
            () = weak_quorum => {}
        }
        let taken = began.elapsed();
        let _ = client.wait_for_quorum(taken.max(CONNECT_GRACE).min(self.timeout.saturating_sub(taken))).await;
        taken
    }

    /// The reason why a client is not connected to a quorum, if it is known.
    pub async fn connection_problem(&self) -> Option<String> {
        let Source::Client(client) = &self.source else { return None };
        client.explain(&client.wait_for_quorum(Duration::ZERO).await.err()?)
    }

    /// The reason for each failed connection of a client.
    pub(crate) fn dial_problems(&self) -> BTreeMap<ReplicaId, DialProblem> {
        match &self.source {
            Source::Client(client) => client.dial_problems(),
            Source::Replica(_) => BTreeMap::new(),
        }
    }

    /// Asks for a prompt checkpoint. A replica's home cannot, because HTTP is read-only: it waits until the primary is idle.
    pub(crate) async fn request_checkpoint(&self) {
        if let Source::Client(client) = &self.source {
            client.request_checkpoint().await;
        }
    }

    /// Collects the reports. Fails only if the home is a replica's and that replica does not answer.
    pub async fn reports(&self) -> Result<Reports, ObserverError> {
        match &self.source {
            Source::Client(client) => {
                let (known, time) = (client.chain().epoch(), self.timeout.max(QUERY_TIMEOUT));
                let (chain, mut reports) = tokio::join!(client.refresh_chain(QUERY_TIMEOUT), client.prompt_reports(time));
                // The reports may have been complete before the hand-offs arrived.
                if chain.epoch() != known {
                    reports = client.prompt_reports(time).await;
                }
                // A replica that has missed a change states its old id, and a liar any id.
                Ok(reports
                    .into_iter()
                    .filter_map(|(replica, report)| Some((replica, ReplicaReport { replica, ..report? })))
                    .collect())
            }
            Source::Replica(replica) => replica.reports().await,
        }
    }

    /// Collects the link reports.
    pub(crate) async fn link_reports(&self, time: Duration) -> BTreeMap<ReplicaId, LinkReport> {
        match &self.source {
            Source::Client(client) => client.link_reports(time).await,
            Source::Replica(replica) => {
                replica.fetch().await.into_iter().map(|local| (local.report.replica, local.links)).collect()
            }
        }
    }

    /// Collects the reports on how recent batches were committed.
    pub(crate) async fn fast_path_reports(&self, time: Duration) -> BTreeMap<ReplicaId, FastPathReport> {
        match &self.source {
            _ if !self.members().has_fast_path() => BTreeMap::new(),
            Source::Client(client) => client.fast_path_reports(time).await,
            Source::Replica(replica) => {
                replica.fetch().await.into_iter().map(|local| (local.report.replica, local.fast_path)).collect()
            }
        }
    }

    /// Collects the replicas' timeouts. Run it beside [`reports`](Self::reports), because both wait for missing replicas.
    pub(crate) async fn timeout_reports(&self, time: Duration) -> BTreeMap<ReplicaId, TimeoutReport> {
        match &self.source {
            Source::Client(client) => client.timeout_reports(time).await,
            Source::Replica(replica) => {
                // The replica's id may have changed with the epoch.
                let Ok(local) = replica.fetch().await else { return BTreeMap::new() };
                BTreeMap::from([(local.report.replica, local.timeout)])
            }
        }
    }

    /// Collects the ids of the posted proposals.
    pub(crate) async fn pending_proposals(&self, time: Duration) -> Vec<Digest> {
        match &self.source {
            Source::Client(client) => Postings::fetch(client, time).await.confirmed(client.chain().head()),
            Source::Replica(replica) => replica.fetch().await.map(|local| local.pending_proposals).unwrap_or_default(),
        }
    }

    /// Collects the replicas' claims of the state's size, until a quorum has answered.
    pub(crate) async fn used_bytes(&self, time: Duration) -> BTreeMap<ReplicaId, u64> {
        let client = match &self.source {
            Source::Client(client) => client,
            Source::Replica(replica) => {
                return replica
                    .fetch()
                    .await
                    .into_iter()
                    .filter_map(|local| Some((local.report.replica, local.usage?.bytes)))
                    .collect();
            }
        };
        if self.members().service.program {
            return self.ask_service(client, USED_BYTES_QUESTION.to_vec(), time).await;
        }
        let claims = self.ask_service::<Option<Usage>>(client, Query::Usage.encode(), time).await;
        claims.into_iter().filter_map(|(replica, usage)| Some((replica, usage?.bytes))).collect()
    }

    /// Collects the versions of Landlock that confine the replicas' programs. A replica's home is on that replica's machine.
    pub(crate) async fn landlock_versions(&self, time: Duration) -> BTreeMap<ReplicaId, u32> {
        match &self.source {
            _ if !self.members().service.program => BTreeMap::new(),
            Source::Client(client) => ask_all(client, LANDLOCK_QUESTION, time).await,
            Source::Replica(_) => self.seen_by().into_iter().map(|replica| (replica, pbft_program::landlock_version())).collect(),
        }
    }

    /// Collects the replicas' claims of the agreed time (R3), which only a client can ask the key-value store for.
    pub(crate) async fn agreed_times(&self, time: Duration) -> BTreeMap<ReplicaId, u64> {
        match &self.source {
            Source::Client(client) => self.ask_service(client, Query::AgreedTime.encode(), time).await,
            Source::Replica(_) => BTreeMap::new(),
        }
    }

    /// Collects the replicas' counts of the accounts that may write every key. A store without accounts counts as having one.
    pub(crate) async fn unrestricted_accounts(&self, time: Duration) -> BTreeMap<ReplicaId, u64> {
        match &self.source {
            _ if !is_store(&self.members()) => BTreeMap::new(),
            _ if self.chain().head().service_version() < ACCESS_STORE_VERSION => {
                self.members().replica_ids().map(|id| (id, 1)).collect()
            }
            Source::Client(client) => self.ask_service(client, Query::UnrestrictedAccounts.encode(), time).await,
            Source::Replica(_) => BTreeMap::new(),
        }
    }

    /// Collects the replicas' lists of the accounts, which only a client can ask for.
    pub async fn accounts(&self, time: Duration) -> BTreeMap<ReplicaId, Vec<AccountStatus>> {
        match &self.source {
            Source::Client(client) if has_store(&self.members()) => self.ask_service(client, Query::Accounts.encode(), time).await,
            _ => BTreeMap::new(),
        }
    }

    /// Collects the replicas' accounts of their programs, which only a client or an operator can ask for.
    pub async fn programs(&self, time: Duration) -> Programs {
        match self.client() {
            Some(client) if self.members().service.program => ask_all(client, PROGRAM_QUESTION, time).await,
            _ => BTreeMap::new(),
        }
    }

    /// Whether the home is a client's, and not an operator's or a replica's.
    pub(crate) fn uses_data(&self) -> bool {
        matches!(&self.source, Source::Client(client) if !client.chain().head().is_operator(client.id()))
    }

    /// The answers to a query, until a quorum or every connected replica has given one. Builds that do not know the query give none.
    async fn ask_service<T: Serialize + DeserializeOwned>(
        &self,
        client: &Client,
        question: Vec<u8>,
        time: Duration,
    ) -> BTreeMap<ReplicaId, T> {
        let mut claims = BTreeMap::new();
        let collect = async {
            let Ok(mut answers) = client.query_service(question).await else { return };
            let mut unable: usize = 0;
            while claims.len() < self.members().quorum() && unable < self.members().weak_quorum() {
                let Some((replica, answer)) = answers.next_repeating().await else { return };
                match codec::decode(&answer) {
                    Ok(claim) => _ = claims.insert(replica, claim),
                    Err(_) => unable = unable.saturating_add(1),
                }
                // No relay carries these queries, so a replica without a connection would only use up the time.
                if claims.len() >= self.members().weak_quorum() && client.connected().iter().all(|id| claims.contains_key(id)) {
                    return;
                }
            }
        };
        let _ = timeout(time, collect).await;
        claims
    }

    /// Fetches the evidence that `reports` mention, and returns the faults that it proves.
    pub async fn lies(&self, reports: &Reports) -> BTreeSet<Lie> {
        let holders: Vec<ReplicaId> = reports.values().filter(|report| report.evidence > 0).map(|report| report.replica).collect();
        let client = match &self.source {
            _ if holders.is_empty() => return BTreeSet::new(),
            Source::Replica(replica) => return replica.fetch().await.into_iter().flat_map(|local| local.lies).collect(),
            Source::Client(client) => client,
        };
        let mut evidence = client.evidence(QUERY_TIMEOUT).await;
        // Proofs can be large, so retry with a longer timeout for slow links.
        if holders.iter().any(|holder| evidence.iter().all(|(replica, _)| replica != holder)) {
            evidence.extend(client.evidence(EVIDENCE_TIMEOUT.min(self.timeout)).await);
        }
        let chain = client.chain();
        let past = self.past_evidence(client, QUERY_TIMEOUT).await;
        let current = evidence.into_iter().flat_map(|(_, pieces)| pieces).map(|piece| (chain.epoch(), piece));
        let mut lies = BTreeSet::new();
        for (epoch, piece) in current.chain(past) {
            let (accused, kind, view) = piece.lie();
            let Some(lie) = chain.head().current_id(epoch, accused).map(|accused| (accused, kind, view)) else { continue };
            if !lies.contains(&lie) && Proof::verify(&chain, epoch, piece).is_ok() {
                lies.insert(lie);
            }
        }
        lies
    }

    /// The unverified evidence from earlier epochs. A quorum gets the whole timeout, because a dropped query for evidence is
    /// repeated only after seconds. The remaining replicas get a short time, so a silent one delays no command.
    async fn past_evidence(&self, client: &Client, least_time: Duration) -> Vec<(Epoch, Evidence)> {
        let answers = client.past_evidence(self.timeout.max(least_time)).await;
        answers.into_iter().flat_map(|(_, pieces)| pieces).collect()
    }

    /// Fetches the evidence from earlier epochs, and returns the keys that it accuses and that have left the cluster.
    pub async fn earlier_liars(&self, time: Duration) -> Vec<EarlierLiar> {
        let chain = self.chain();
        let mut accused = BTreeSet::new();
        match &self.source {
            Source::Replica(replica) => accused.extend(replica.fetch().await.map(|local| local.past_liars).unwrap_or_default()),
            Source::Client(client) => {
                for (epoch, piece) in self.past_evidence(client, time).await {
                    let liar = (epoch, piece.accused().0);
                    if !accused.contains(&liar) && Proof::verify(&chain, epoch, piece).is_ok() {
                        accused.insert(liar);
                    }
                }
            }
        }
        let mut liars: Vec<EarlierLiar> = Vec::new();
        for (epoch, replica) in accused {
            let Some(key) = chain.up_to(epoch).and_then(|then| Some(then.head().amended().replica(replica)?.signing_key)) else {
                continue;
            };
            if chain.head().replica_with(key).is_none() && liars.iter().all(|known| known.key != key) {
                let seat = chain.lineage(key).last().and_then(|newest| chain.head().replica_with(*newest));
                liars.push(EarlierLiar { key, epoch, seat });
            }
        }
        liars
    }
}

/// A signing key that is proven to have lied, and is no longer a member's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierLiar {
    /// The signing key.
    pub key: PublicKey,
    /// The epoch in which it lied.
    pub epoch: Epoch,
    /// The replica whose keys have replaced it, unless it was removed.
    pub(crate) seat: Option<ReplicaId>,
}

/// The replicas that are proven to have lied.
pub fn accused(lies: &BTreeSet<Lie>) -> BTreeSet<ReplicaId> {
    lies.iter().map(|(replica, _, _)| *replica).collect()
}

/// The answers to a query that each replica answers for itself. Builds that do not know the query give none.
async fn ask_all<T: Serialize + DeserializeOwned>(client: &Client, question: &[u8], time: Duration) -> BTreeMap<ReplicaId, T> {
    let mut claims = BTreeMap::new();
    let collect = async {
        let Ok(mut answers) = client.query_service(question.to_vec()).await else { return };
        let mut unanswered = BTreeSet::from_iter(client.connected());
        while let Some((replica, answer)) = answers.next_repeating().await {
            claims.extend(codec::decode(&answer).map(|claim| (replica, claim)));
            // No relay carries these queries, so a replica without a connection would only use up the time.
            if unanswered.remove(&replica) && unanswered.is_empty() && client.connected().len() <= claims.len() {
                return;
            }
        }
    };
    let _ = timeout(time, collect).await;
    claims
}
