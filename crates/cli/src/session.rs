//! Opens a home's [`Session`], and converts its errors to failures.

use crate::commands::kv::store_failure;
use pbft_ceremony::Names;
use pbft_changes::{ClusterError, Removals, Session, Sign};
use pbft_client::Client;
use pbft_command::client_home::{ClientOptions, Cluster, client_failure};
use pbft_command::failure::Failure;
use pbft_command::output::{Format, print_stderr, print_warning};
use pbft_command::signing_key::SigningKey;
use pbft_kv::Store;
use std::path::Path;

/// Connects, runs `work`, and closes the connections. Ctrl-C cancels it.
pub fn with_session<T>(
    options: &ClientOptions,
    names: Names,
    work: impl AsyncFnOnce(&Session) -> Result<T, ClusterError>,
) -> Result<T, Failure> {
    options.run(|cluster| async move {
        let session = open_session(&cluster, options, names);
        work(&session).await.map_err(|error| change_failure(&cluster.client, error))
    })
}

pub fn open_session(cluster: &Cluster, options: &ClientOptions, names: Names) -> Session {
    Session {
        client: cluster.client.clone(),
        timeout: cluster.timeout,
        sign: signer(&options.home),
        names,
        removals: Removals::in_home(&options.home),
        progress: Box::new(|step| print_stderr(&format!("pbft: {step}"))),
        warn: Box::new(print_warning),
        warns_early: options.format == Format::Table,
    }
}

/// Signs with a home's key, which is read only when it is needed.
pub fn signer(home: &Path) -> Box<Sign> {
    let home = home.to_owned();
    Box::new(move |digest| Ok(SigningKey::of_home(&home)?.approve(digest)?))
}

/// Converts an error of a step that used `client` to a failure.
pub fn change_failure(client: &Client, error: ClusterError) -> Failure {
    match error {
        ClusterError::Change(error) => error.into(),
        ClusterError::Client(error) => client_failure(client, &error),
        ClusterError::Unconfirmed(error) => {
            let failure = client_failure(client, &error);
            Failure { message: format!("{failure}; it is safe to repeat this command"), ..failure }
        }
        ClusterError::Store(error) => store_failure(&Store::new(client.clone()), error),
        ClusterError::Signing(error) => error.downcast().map_or_else(Failure::configuration, |failure| *failure),
        ClusterError::NotNamed(added, cause) => {
            let failure = change_failure(client, *cause);
            Failure { message: format!("client {added} is authorised, but not named (see pbft client name): {failure}"), ..failure }
        }
    }
}
