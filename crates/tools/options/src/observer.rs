//! The options of the commands that observe a cluster, and the conversion of their errors.

use pbft_client::{ClientHome, HomeError};
use pbft_command::client_home::{ClientOptions, client_failure, known_chain, run_until_interrupted};
use pbft_command::failure::Failure;
use pbft_diagnosis::observer::{LocalReplica, Observer, ObserverError};
use pbft_message::ReplicaId;
use pbft_node::Home;
use std::net::SocketAddr;
use std::path::Path;

/// Options of the commands that accept a client's or a replica's home.
#[derive(clap::Args)]
#[command(mut_arg("home", |home| home.help("A client's home, to ask every replica; or a replica's home, to ask only that one")))]
pub struct ObserverOptions {
    /// The home, the timeout and the output format.
    #[command(flatten)]
    pub client: ClientOptions,
    /// With a replica's home: its HTTP address, if it was started with another than that in config.toml.
    #[arg(long, env = "PBFT_HTTP", value_name = "ADDRESS")]
    http: Option<SocketAddr>,
}

impl ObserverOptions {
    /// Runs `work` with an observer for the home. Ctrl-C cancels it.
    pub fn run<T>(&self, work: impl AsyncFnOnce(Observer) -> Result<T, Failure>) -> Result<T, Failure> {
        let ClientOptions { home, timeout, .. } = &self.client;
        if !matches!(ClientHome::load(home), Err(HomeError::ReplicaHome(_))) {
            return self.client.run(|cluster| work(Observer::of_client(cluster.client, cluster.addresses, *timeout)));
        }
        let replica = load_replica(home, self.http)?;
        run_until_interrupted(work(Observer::of_replica(replica, *timeout)))
    }
}

/// Reads a replica's genesis and configuration, but not its keys. `http` overrides the configured address.
pub fn load_replica(home: &Path, http: Option<SocketAddr>) -> Result<LocalReplica, Failure> {
    let mut config = Home::read_config(home).map_err(Failure::configuration)?;
    config.http = http.or(config.http);
    Ok(LocalReplica::new(config, known_chain(None, Some(home))?))
}

/// Converts an error of `observer` to a failure. That of a client gets its cause, and advice on what to do next.
pub fn observer_failure(observer: &Observer, error: ObserverError) -> Failure {
    match (observer.client(), &error) {
        (Some(client), ObserverError::NotConnected(cause) | ObserverError::LockedOut(cause)) => client_failure(client, cause),
        _ => error.into(),
    }
}

/// The note that goes with output that is one replica's view.
pub fn seen_by_note(replica: ReplicaId) -> String {
    format!("as seen by replica {replica}; pass a client's home to ask every replica")
}
