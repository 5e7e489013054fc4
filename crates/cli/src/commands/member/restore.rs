//! `pbft member restore`: gives a replica that has lost its disk a new home, and proposes its new keys.

use super::arguments::{Place, parse_replica};
use crate::commands::join::{self, current_cluster_file, print_set_aside};
use crate::keyring::AnyKeys;
use crate::propose::ProposeOptions;
use crate::replica_key::NextReplicaKey;
use pbft_admin::ceremony::{ClusterFile, Names};
use pbft_admin::changes::restore::{NewHome, Notice};
use pbft_admin::changes::{Error, Intent, Target};
use pbft_admin::diagnosis::doctor::observation::is_voting;
use pbft_client::command::client_home::known_chain;
use pbft_client::command::signing_key::SigningKey;
use pbft_crypto::PublicKey;
use pbft_message::{ChangeError, ClientId, ReplicaId};
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{escape_path, print_stderr, print_warning};
use pbft_os::{ExitCode, parent_directory};
use std::path::{Path, PathBuf};

/// Bring back your replica after it has lost its disk or its journal.
///
/// This creates a home with new keys, and posts the change with your operator's approval. Start the replica once the other operators
/// have approved it too. Until you move or start it, you can repeat the command: it keeps the new keys, and says whether the change is done.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft member restore --home alpha/operator\
        \n  pbft member restore 3 --output net/replica-3 --home net/operator")]
#[command(mut_arg("post", |post| post.hide(true)))]
#[command(mut_arg("proposal", |file| file.help("Write the proposal to this file instead of posting it, for offline keys")))]
#[command(mut_arg("address", |address| address.help("The address at which the others reach the replica, if it has changed")))]
#[command(mut_arg("force", |force| force.help("Go ahead although the replica still votes, or some replicas have not confirmed the change")))]
#[command(mut_arg("home", |home| home.help("Your operator's home")))]
pub struct Restore {
    /// The replica's organisation, id or signing key. The default is the organisation of --home.
    #[arg(value_parser = parse_replica)]
    replica: Option<String>,
    /// The replica's home. What is left of it is renamed, and its settings are kept. The default is `replica` beside --home.
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    #[command(flatten)]
    signing_key: NextReplicaKey,
    #[command(flatten)]
    place: Place,
    #[command(flatten)]
    options: ProposeOptions,
}

impl Restore {
    pub fn run(mut self) -> ExitCode {
        self.options = self.options.posting();
        self.restore().unwrap_or_else(|failure| self.options.client.format.fail(&failure))
    }

    fn restore(&self) -> Result<ExitCode, Failure> {
        let file = current_cluster_file(&self.options.client.home)?;
        let voters = self.voters()?;
        let home = self.replica_home();
        let code = self.options.run_with_chain(|chain, session| {
            let file = ClusterFile { chain: chain.clone(), ..file };
            self.prepare(&home, &file, &voters, &session.names)
        });
        if code == ExitCode::Yes {
            print_stderr(&format!(
                "Once the change is done, run: pbftd start --home {}\nIf a copy of that home has ever run, delete the home instead, \
                 and repeat this command.",
                escape_path(&home)
            ));
        }
        Ok(code)
    }

    /// Follows symbolic links, so that the new journal is on the intended disk.
    fn replica_home(&self) -> PathBuf {
        let own = &self.options.client.home;
        let directory = if own.file_name().is_some() { parent_directory(own).to_owned() } else { own.join("..") };
        let home = self.output.clone().unwrap_or_else(|| directory.join("replica"));
        home.canonicalize().or_else(|_| home.read_link().map(|target| parent_directory(&home).join(target))).unwrap_or(home)
    }

    fn voters(&self) -> Result<Vec<ReplicaId>, Failure> {
        self.options.client.run(async |cluster| {
            // Writing a file needs no quorum.
            let _ = cluster.current_chain().await;
            let reports = cluster.client.prompt_reports(cluster.timeout).await;
            Ok(reports.into_iter().filter(|(_, report)| report.as_ref().is_some_and(is_voting)).map(|(id, _)| id).collect())
        })
    }

    /// Creates the home unless an earlier run has, and returns the change that admits it.
    fn prepare(&self, home: &Path, file: &ClusterFile, voters: &[ReplicaId], names: &Names) -> Result<Intent, Failure> {
        let chain = &file.chain;
        let own_key = SigningKey::of_home(&self.options.client.home)?.public();
        if self.options.post && !chain.head().is_operator(ClientId(own_key)) {
            return Err(Error::Refused(ChangeError::NotAnOperator(ClientId(own_key))).into());
        }
        let target = match &self.replica {
            Some(replica) => Target::resolve(replica, chain, names)?,
            None => own_replica(own_key, file)?,
        };
        let replica = target.current_id(chain)?;
        if voters.contains(&replica) && !self.options.force {
            let message = format!("replica {replica} is running and voting: stop it first, or pass --force. Nothing was changed");
            return Err(Failure::new(ExitCode::Refused, "StillVoting", message));
        }
        let address = self.place.address(chain.head(), &file.addresses.for_replicas, Some(replica))?;
        let old_cluster = known_chain(None, Some(home)).ok().map(|its| its.cluster_id());
        let operator_home = &self.options.client.home;
        let new_home =
            NewHome { path: home, operator_home, old_cluster, file, replica, address, keyring: &AnyKeys, notify: &print_notice };
        Ok(new_home.prepare(self.signing_key.choice())?)
    }
}

fn print_notice(notice: Notice) {
    match notice {
        Notice::SettingsLost(error) => print_warning(&format!("the new home cannot take over the old settings: {error}")),
        Notice::Settings(notice) => join::print_notice(notice),
        Notice::RoutesInherited(routes) => print_warning(&routes.warning()),
        Notice::HomeSetAside(old) => print_set_aside(&old),
        Notice::ContentsSetAside { folder, old } => {
            print_stderr(&format!("The old contents of {} are now in {}.", escape_path(&folder), escape_path(&old)));
        }
    }
}

fn own_replica(own_key: PublicKey, file: &ClusterFile) -> Result<Target, Failure> {
    let names = Names::of_file(file);
    let unnamed =
        || Failure::new(ExitCode::Usage, "Usage", "this home is on no card, so give the replica's id: see pbft member list");
    Ok(Target::of_organisation(&names.of_key(own_key).ok_or_else(unnamed)?, &file.chain, &names)?)
}
