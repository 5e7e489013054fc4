//! The options of the commands that observe a cluster, and the conversion of their errors.

use crate::diagnosis::observer::{LocalReplica, Observer, ObserverError};
use pbft_client::command::client_home::{ClientOptions, client_failure, known_chain, run_until_interrupted};
use pbft_client::{ClientHome, HomeError};
use pbft_message::{Genesis, ROTATION_PROTOCOL, ReplicaId, ReplicaReport};
use pbft_node::Home;
use pbft_os::command::failure::Failure;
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

/// The note that explains a view above a replica's count of view changes, if rotation can be the cause.
pub fn rotation_note<'a>(members: &Genesis, mut reports: impl Iterator<Item = &'a ReplicaReport>) -> Option<&'static str> {
    let rotates = members.protocol_version() >= ROTATION_PROTOCOL;
    let is_needed = rotates && reports.any(|report| report.view.0 > report.view_changes);
    is_needed.then_some("primaries take turns, which raises the view but does not count as a view change")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::doctor::fixture::healthy;
    use pbft_message::View;

    #[test]
    fn rotation_is_explained_only_where_it_can_have_raised_the_view() {
        let is_explained = |protocol, view, view_changes| {
            let mut observed = healthy();
            let mut members = Genesis::clone(&observed.genesis);
            members.set_protocol_version(protocol);
            for report in observed.reports.values_mut() {
                (report.view, report.view_changes) = (View(view), view_changes);
            }
            rotation_note(&members, observed.reports.values()).is_some()
        };
        assert!(is_explained(3, 2, 0));
        assert!(!is_explained(3, 0, 0));
        assert!(!is_explained(3, 2, 2));
        assert!(!is_explained(2, 2, 0));
    }
}
