//! Adds and replaces a devnet's replicas, as its operator (R22).

use super::faults::WAIT_TIMEOUT;
use super::testbed::{MAX_REPLICAS, Member, Testbed, unused_port};
use crate::live_view::server::ControlError;
use crate::testnet::cluster::start_replica;
use crate::{Keys, write_replica_home};
use pbft_admin::diagnosis::doctor::observation::is_voting;
use pbft_admin::options::submit_change;
use pbft_client::command::client_home::{connect, load_client_home, read_toml};
use pbft_message::{Address, Amendment, ReplicaId, SignedChange};
use pbft_os::command::failure::Failure;
use pbft_text::Limit;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use toml::{Table, Value};

/// Time allowed for each step of a change.
const STEP_TIMEOUT: Duration = WAIT_TIMEOUT;
/// Time allowed for connecting to a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);

impl Testbed<'_, '_> {
    pub(super) async fn add(&self) -> Result<String, ControlError> {
        let slot = self.cluster.borrow().addresses.len();
        if slot >= MAX_REPLICAS as usize {
            return Err(ControlError::Invalid(format!("the live view runs at most {MAX_REPLICAS} replicas")));
        }
        self.set_busy("Adding a replica");
        let linked = self.cluster.borrow().links.as_ref().and_then(|links| links.endpoints(ReplicaId(slot as u32)));
        let (listen, proxy) = match linked {
            Some(endpoints) => endpoints,
            None => unused_port(&self.cluster.borrow().addresses).map(|port| (port, port))?,
        };
        let (slot, keys) = (ReplicaId(slot as u32), Keys::generate().map_err(Failure::io)?);
        let address = Address::Announced { replicas: proxy.to_string(), clients: listen.to_string() };
        let home = self.admit(slot, &keys, listen, Amendment::AddReplica { keys: keys.replica_entry(), address }).await?;
        self.cluster.borrow_mut().addresses.push(listen);
        self.cluster.borrow_mut().homes.push(home);
        Ok(format!("Replica {} has joined, caught up and votes.", self.launch(slot, &keys).await?))
    }

    pub(super) async fn replace(&self, old: Member) -> Result<String, ControlError> {
        self.set_busy(&format!("Replacing replica {}", old.id));
        let (index, keys) = (old.slot.0 as usize, Keys::generate().map_err(Failure::io)?);
        let listen =
            self.cluster.borrow().addresses.get(index).copied().ok_or_else(|| Failure::io("the replica has no address"))?;
        let amendment = Amendment::ReplaceReplica { replica: old.id, keys: keys.replica_entry(), address: None };
        let home = self.admit(old.slot, &keys, listen, amendment).await?;
        self.kill(old);
        self.cluster.borrow_mut().homes.splice(index..=index, [home]);
        Ok(format!("Replica {} has new keys and a new disk, has caught up and votes.", self.launch(old.slot, &keys).await?))
    }

    /// Writes the newcomer's home and makes the change. Returns the home.
    async fn admit(&self, slot: ReplicaId, keys: &Keys, listen: SocketAddr, amendment: Amendment) -> Result<PathBuf, Failure> {
        let like = self.cluster.borrow().home(ReplicaId(0));
        let home = like.with_file_name(format!("replica-{slot}-{}", keys.signing.public().short()));
        let mut config: Table = read_toml(&like.join("config.toml"), Limit::CONFIG)?;
        config.retain(|name, _| !matches!(name, "listen_clients" | "http"));
        config.insert("listen".to_owned(), Value::String(listen.to_string()));
        write_replica_home(&home, keys, &config, &self.cluster.borrow().genesis).map_err(Failure::io)?;

        let operator_home = load_client_home(&like.with_file_name("operator"))?;
        let operator = connect(&operator_home, STEP_TIMEOUT)?;
        let change = async {
            let no_quorum = |error| Failure::io(format!("a change needs a quorum, so restart replicas first: {error}"));
            operator.wait_for_quorum(QUORUM_TIMEOUT).await.map_err(no_quorum)?;
            let change = operator.refresh_chain(STEP_TIMEOUT).await.head().propose(amendment);
            let signed = SignedChange::new(change, [&operator_home.config.signing_key]);
            // All replicas run this build, so a quorum's READY suffices.
            submit_change(&operator, signed, true, STEP_TIMEOUT, |step| self.set_busy(&format!("Changing the members: {step}")))
                .await
        };
        let (result, epoch) = (change.await, operator.chain().epoch());
        tokio::spawn(operator.close());
        result?;
        self.observer.wait_for_epoch(epoch, WAIT_TIMEOUT).await;
        Ok(home)
    }

    /// Starts a newcomer and waits until it votes. Returns its id.
    async fn launch(&self, slot: ReplicaId, keys: &Keys) -> Result<ReplicaId, Failure> {
        self.set_busy("The new replica fetches the hand-off and the state");
        let (key, chain) = (keys.signing.public(), self.observer.chain());
        self.slots.borrow_mut().keys.insert(slot, key);
        start_replica(&mut self.cluster.borrow_mut(), slot, None)?;
        let id = chain.head().replica_with(key).ok_or_else(|| Failure::io("the hand-off has not arrived: see pbft member list"))?;
        self.wait_for(&[Member { id, slot, key }], "vote", |report| is_voting(report) && report.executed >= chain.start()).await?;
        Ok(id)
    }
}
