//! `pbft member list` and `export`: show the current configuration, and write the hand-offs that prove it.

use pbft_admin::ceremony::service_options::{describe_settings, enforced_quota};
use pbft_admin::ceremony::{Names, with_name};
use pbft_admin::diagnosis::observer::Observer;
use pbft_admin::options::{ObserverOptions, home_names, observer_failure};
use pbft_client::command::client_home::{local_chain, warn_of_stale_chain};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Chain, ClientId, Parameters};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{escape_path, print_table, print_text};
use pbft_os::hand_offs;
use pbft_os::paths::PathError;
use pbft_text::escape;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Show the current epoch's replicas, operators and parameters, verified from the genesis.
///
/// Without a quorum, this shows the last epoch that the home knows of, with a warning.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft member list --home net/client-0")]
pub struct List {
    #[command(flatten)]
    options: ObserverOptions,
}

/// Write the hand-offs from the genesis to the current epoch to a file.
///
/// A client or replica needs the file, as `hand-offs` in its home, only if none of the replicas that it knows is left. It also
/// keeps a client from trusting retired keys. The file proves itself, so it can come from anyone.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft member export old-client/hand-offs --home net/operator")]
pub struct Export {
    /// The file to write. An earlier hand-offs file is replaced; any other file is not.
    file: PathBuf,
    #[command(flatten)]
    options: ObserverOptions,
}

#[derive(Serialize)]
struct Listed {
    ok: bool,
    cluster_id: Digest,
    epoch: u64,
    /// Whether a quorum was reached. If not, the cluster may be in a later epoch.
    current: bool,
    /// The digest of the configuration.
    configuration: Digest,
    n: usize,
    f: usize,
    quorum: usize,
    replicas: Vec<Member>,
    operators: Vec<ClientId>,
    signatures_required: u32,
    protocol_version: u16,
    service_version: u32,
    /// `None` if the service has no quota.
    quota_bytes: Option<u64>,
    parameters: Parameters,
}

#[derive(Serialize)]
struct Member {
    replica: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    organisation: Option<String>,
    address: String,
    signing_key: PublicKey,
    transport_key: PublicKey,
}

#[derive(Serialize)]
struct Exported {
    ok: bool,
    epoch: u64,
    current: bool,
    file: PathBuf,
}

impl List {
    pub fn run(self) -> ExitCode {
        let names = home_names(&self.options.client.home);
        let listed = self.options.run(async |observer| {
            let current = catch_up(&observer, &self.options.client.home).await?;
            Ok(listing(&observer.chain(), &names.following(&observer.chain()), observer.addresses(), current))
        });
        self.options.client.format.end(listed.map(|listed| (listed, ExitCode::Yes)), |listed| show(listed, &names))
    }
}

impl Export {
    pub fn run(self) -> ExitCode {
        let exported = self.options.run(async |observer| {
            let (current, chain) = (catch_up(&observer, &self.options.client.home).await?, observer.chain());
            // A chain that may be stale must not replace a longer one.
            let chain = hand_offs::read(&chain, &self.file).ok().filter(|_| !current).unwrap_or(chain);
            hand_offs::write(&chain, &self.file).map_err(|error| PathError::write(&self.file, error))?;
            Ok((Exported { ok: true, epoch: chain.epoch().0, current, file: self.file.clone() }, ExitCode::Yes))
        });
        let show = |done: &Exported| print_text(&format!("{}: the hand-offs up to epoch {}", escape_path(&done.file), done.epoch));
        self.options.client.format.end(exported, show)
    }
}

/// Fetches the hand-offs that can be had. Returns whether a quorum was reached, and warns if not.
async fn catch_up(observer: &Observer, home: &Path) -> Result<bool, Failure> {
    let Err(error) = observer.confirm_epoch().await else { return Ok(true) };
    let failure = observer_failure(observer, error);
    if failure.exit == ExitCode::Refused {
        return Err(failure);
    }
    if observer.seen_by().is_some() {
        observer.learn_hand_offs(local_chain(home)?.hand_offs());
    }
    warn_of_stale_chain(&observer.chain(), &failure.message);
    Ok(false)
}

fn listing(chain: &Chain, names: &Names, addresses: Vec<String>, current: bool) -> Listed {
    let (head, members) = (chain.head(), chain.head().amended());
    let replicas = (0..).zip(&members.replicas).zip(addresses).map(|((replica, keys), address)| Member {
        replica,
        organisation: names.of_key(keys.signing_key),
        address,
        signing_key: keys.signing_key,
        transport_key: keys.transport_key,
    });
    Listed {
        ok: true,
        cluster_id: chain.cluster_id(),
        epoch: chain.epoch().0,
        current,
        configuration: head.digest(),
        n: members.replica_count(),
        f: members.max_faulty(),
        quorum: members.quorum(),
        replicas: replicas.collect(),
        operators: members.operators.iter().map(|operator| operator.signing_key).collect(),
        signatures_required: head.threshold(),
        protocol_version: head.protocol_version(),
        service_version: head.service_version(),
        quota_bytes: enforced_quota(members, head.service_settings()),
        parameters: members.parameters.clone(),
    }
}

fn show(listed: &Listed, names: &Names) {
    let Listed { cluster_id, epoch, n, f, quorum, signatures_required, protocol_version, service_version, .. } = listed;
    print_text(&format!("cluster {cluster_id}, epoch {epoch}: n = {n}, f = {f}, a quorum is {quorum}"));
    let row = |member: &Member| {
        [with_name(member.replica, member.organisation.as_deref()), escape(&member.address), member.signing_key.to_string()]
    };
    print_table(&["replica", "address", "signing key"], listed.replicas.iter().map(row));
    match listed.operators.len() {
        0 => print_text("The cluster has no operators, so it can never change."),
        count => print_text(&format!("A change needs {signatures_required} of these {count} operators:")),
    }
    listed.operators.iter().for_each(|operator| print_text(&names.annotate(&format!("  {operator}"))));
    let service = describe_settings(*service_version, listed.quota_bytes);
    print_text(&format!("protocol version {protocol_version}, service {service}; -o json adds the parameters"));
}
