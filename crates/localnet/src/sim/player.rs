//! Carries out the commands of a trace.

use crate::sim::cluster::{CLIENT_SEED, Cluster, Settings, WALL};
use crate::sim::node::key;
use crate::sim::script::{Act, Command, Forgery, Phase, Replicas, Setting};
use pbft_crypto::Signature;
use pbft_message::{Batch, Blobs, ClientId, Commit, Message, PrePrepare, Prepare, ReplicaId, Request, Signed, Timestamp, Verified};

#[derive(Default)]
pub struct Player {
    settings: Settings,
    /// Started by the first command that is not a setting.
    stage: Option<Stage>,
}

struct Stage {
    cluster: Cluster,
    /// The names of the client's requests. The position of each is its timestamp.
    requests: Vec<String>,
    is_shown: bool,
}

impl Player {
    /// Returns the lines that describe the command's results.
    pub fn run(&mut self, command: Command) -> Result<Vec<String>, String> {
        let act = match command {
            Command::Set(setting) => return self.set(setting).map(|()| Vec::new()),
            Command::Act(act) => act,
        };
        let start = || Stage { cluster: Cluster::new(&self.settings), requests: Vec::new(), is_shown: true };
        let stage = self.stage.get_or_insert_with(start);
        let is_shown = stage.is_shown || matches!(act, Act::State);
        stage.act(act)?;
        let lines = stage.cluster.transcript.take();
        Ok(if is_shown { lines } else { Vec::new() })
    }

    fn set(&mut self, setting: Setting) -> Result<(), String> {
        if self.stage.is_some() {
            return Err("settings must come first: move this line above all other commands".to_owned());
        }
        match setting {
            Setting::Replicas(count) => self.settings.replicas = count,
            Setting::FastPath(is_on) => self.settings.has_fast_path = is_on,
            Setting::CheckpointInterval(interval) => self.settings.checkpoint_interval = interval,
        }
        Ok(())
    }
}

impl Stage {
    fn act(&mut self, act: Act) -> Result<(), String> {
        match act {
            Act::Request { name, to } => self.send_request(&name, &to)?,
            Act::Deliver => self.cluster.deliver()?,
            Act::Wait(time) => self.cluster.wait(time)?,
            Act::Lose(loss) => {
                self.resolve(&loss.from)?;
                self.resolve(&loss.to)?;
                self.cluster.losses.push(loss);
            }
            Act::Heal => self.cluster.losses.clear(),
            Act::Crash(id) => self.cluster.node(id)?.driver.crash(),
            Act::Restart(id) => self.restart(id)?,
            Act::Corrupt(id) => {
                let node = self.cluster.node(id)?;
                node.driver.crash();
                node.is_corrupt = true;
            }
            Act::Forge(forgery) => self.forge(&forgery)?,
            Act::State => self.show_state(),
            Act::Show(is_shown) => self.is_shown = is_shown,
            Act::ShowJournal(is_shown) => self.cluster.transcript.shows_journal = is_shown,
        }
        Ok(())
    }

    fn resolve(&mut self, replicas: &Replicas) -> Result<Vec<ReplicaId>, String> {
        let ids: Vec<ReplicaId> = match replicas {
            Replicas::All => self.cluster.members().replica_ids().collect(),
            Replicas::These(ids) => ids.iter().copied().collect(),
        };
        for id in &ids {
            self.cluster.node(*id)?;
        }
        Ok(ids)
    }

    /// The client's request with this name. Using a name again repeats the same request.
    fn request(&mut self, name: &str) -> Result<Verified<Signed<Request>>, String> {
        let position = self.requests.iter().position(|known| known == name).unwrap_or(self.requests.len());
        if position == self.requests.len() {
            self.requests.push(name.to_owned());
        }
        let client = key(CLIENT_SEED);
        let timestamp = Timestamp(position as u64 + 1);
        let request = Request { client: ClientId(client.public()), timestamp, operations: Blobs::new(&[name.as_bytes()]) };
        let authenticator = &self.cluster.config.authenticator;
        let signed = authenticator.sign_request(request, &client);
        authenticator.verify_requests(vec![signed]).remove(0).map_err(|refusal| refusal.to_string())
    }

    fn send_request(&mut self, name: &str, to: &Replicas) -> Result<(), String> {
        let request = self.request(name)?;
        for id in self.resolve(to)? {
            let now = self.cluster.now();
            let Some(core) = &mut self.cluster.node(id)?.driver.replica else {
                self.cluster.transcript.write(format!("replica {id} is not running, so it misses REQUEST({name})"), Vec::new());
                continue;
            };
            let refusal = core.handle_request(now, request.clone()).err();
            let mut effects = Vec::from_iter(refusal.map(|refusal| format!("refuses it: {refusal}")));
            effects.extend(self.cluster.settle(id));
            self.cluster.transcript.write(format!("replica {id} receives REQUEST({name}) from the client"), effects);
        }
        Ok(())
    }

    fn restart(&mut self, id: ReplicaId) -> Result<(), String> {
        let (config, now) = (self.cluster.config.clone(), self.cluster.now());
        let node = self.cluster.node(id)?;
        if node.is_corrupt {
            return Err(format!(
                "replica {id} is corrupt, and sends only what `forge` says: use `crash {id}` instead of `corrupt {id}`"
            ));
        }
        node.restart(&config, now)?;
        self.cluster.transcript.forget(id);
        let effects = self.cluster.settle(id);
        self.cluster.transcript.write(format!("replica {id} starts from its journal"), effects);
        Ok(())
    }

    fn forge(&mut self, forgery: &Forgery) -> Result<(), String> {
        let Forgery { phase, view, sequence, from, .. } = *forgery;
        let primary = self.cluster.members().primary(view);
        if !self.cluster.node(from)?.is_corrupt {
            return Err(format!("nobody else can sign for the correct replica {from}: put `corrupt {from}` above this line"));
        }
        if phase == Phase::PrePrepare && from != primary {
            return Err(format!(
                "a PRE-PREPARE of view {view} is valid only from its primary: write `from {primary}`, or use another view"
            ));
        }
        if phase == Phase::Prepare && from == primary && !self.cluster.members().has_fast_path() {
            return Err("without the fast path, a PREPARE from the primary is invalid: remove this line".to_owned());
        }
        let batch = Batch::of_verified(WALL, vec![self.request(&forgery.batch)?]);
        self.cluster.transcript.names.learn(&batch);
        let digest = batch.digest();

        let signer = self.cluster.node(from)?.signer.clone();
        let leader = self.cluster.node(primary)?;
        let header = leader.signer.sign(PrePrepare { view, sequence, digest, replica: primary }).into_inner();
        // A PREPARE carries the primary's signature, which a liar can make up only if the primary is corrupt too.
        let pre_prepare = if leader.is_corrupt { header.signature() } else { Signature::from_bytes([0; 64]) };
        let message = match phase {
            Phase::PrePrepare => Message::PrePrepare { header, body: batch.bytes().clone() },
            Phase::Prepare => Message::Prepare {
                prepare: signer.sign(Prepare { view, sequence, digest, replica: from }).into_inner(),
                pre_prepare,
            },
            Phase::Commit => Message::Commit(signer.sign(Commit { view, sequence, digest, replica: from }).into_inner()),
        };
        for to in self.resolve(&forgery.to)? {
            self.cluster.send(from, to, message.clone());
        }
        Ok(())
    }

    fn show_state(&mut self) {
        for (id, node) in self.cluster.members().replica_ids().zip(&self.cluster.nodes) {
            let role = match &node.driver.replica {
                None if node.is_corrupt => "is corrupt".to_owned(),
                None => "is down".to_owned(),
                Some(core) if core.is_active() => format!("is in view {}", core.view()),
                Some(core) => format!("waits for view {}", core.view()),
            };
            let history = self.cluster.transcript.history_of(id);
            let history = if history.is_empty() { "nothing".to_owned() } else { history.join(", ") };
            self.cluster.transcript.write(format!("replica {id} {role}, and has executed {history}"), Vec::new());
        }
    }
}
