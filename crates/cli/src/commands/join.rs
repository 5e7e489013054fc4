//! The parts that the commands share which prepare a new home: asking the running cluster, and the notices for the home's owner.

use pbft_admin::ceremony::ClusterFile;
use pbft_admin::ceremony::join::{ASK_TIMEOUT, Answer, Notice, ask_replicas};
use pbft_client::command::client_home::{ClientOptions, read_client_home};
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, escape_path, print_stderr, print_warning};
use std::path::Path;

/// Asks the running replicas as the client of this home.
pub fn ask(client_home: &Path) -> Result<Answer, Failure> {
    let options = ClientOptions { home: client_home.to_owned(), timeout: ASK_TIMEOUT, format: Format::Table };
    options.run(|cluster| async move { Ok(ask_replicas(&cluster.client, cluster.addresses).await) })
}

/// The cluster file of a client's or operator's home, with the newest hand-offs.
pub fn current_cluster_file(home: &Path) -> Result<ClusterFile, Failure> {
    let answer = ask(home)?;
    Ok(answer.cluster_file(home, read_client_home(home)?.network)?)
}

/// Says where a replica's old home has gone.
pub fn print_set_aside(old: &Path) {
    print_stderr(&format!("The old replica's home is now {}.", escape_path(old)));
}

pub fn print_notice(notice: Notice) {
    match notice {
        Notice::UnconfirmedAddresses => print_warning(
            "too few replicas confirmed the addresses that they use among themselves, so config.toml has the client's. If the \
             cluster has separate client ports, correct replicas and listen_clients in it, or use --join with a replica's home",
        ),
        Notice::ClientAddress(clients) => {
            print_stderr(&format!("This cluster has separate client ports, so listen_clients is {clients}; see --listen-clients."));
        }
        Notice::NoCommand => {
            print_warning("the service is a program: before you start the replica, set command under [service] in its config.toml");
        }
        Notice::ProgramInHome => print_warning(
            "the service's program runs in the new home: copy any files that it needs there, or set directory under [service]",
        ),
        Notice::Routes => print_warning(
            "config.toml has the [[routes]] of the other home, with any proxy's password: check that they suit this one, because \
             sites differ, and so may the ports for clients and for replicas",
        ),
    }
}
