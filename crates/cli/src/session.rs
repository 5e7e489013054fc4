//! Opens a home's [`Session`], and converts its errors to failures.

use crate::commands::kv::store_failure;
use crate::keyring::AnyKeys;
use pbft_admin::ceremony::Names;
use pbft_admin::changes::{ClusterError, Removals, Session};
use pbft_admin::options::submit_failure;
use pbft_client::Client;
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_kv::Store;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_stderr, print_warning};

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
        home: options.home.clone(),
        keyring: &AnyKeys,
        names,
        removals: Removals::in_home(&options.home),
        progress: Box::new(|step| print_stderr(&format!("pbft: {step}"))),
        warn: Box::new(print_warning),
        warns_early: options.format == Format::Table,
    }
}

/// Converts an error of a step that used `client` to a failure.
pub fn change_failure(client: &Client, error: ClusterError) -> Failure {
    match error {
        ClusterError::Store(error) => store_failure(&Store::new(client.clone()), error),
        ClusterError::Signing(error) => error.into(),
        ClusterError::NotNamed(added, cause) => {
            let failure = change_failure(client, *cause);
            Failure { message: format!("client {added} is authorised, but not named (see pbft client name): {failure}"), ..failure }
        }
        error => submit_failure(client, error),
    }
}
