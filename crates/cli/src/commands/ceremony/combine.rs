//! `pbft ceremony combine`: writes the cluster file of a new cluster, or adds cards to that of a running one.

use super::summary::Summary;
use crate::commands::genesis::check_accounts;
use crate::commands::join::ask_replicas;
use pbft_ceremony::profile::Profile;
use pbft_ceremony::service_options::ServiceOptions;
use pbft_ceremony::{Addresses, Card, CardError, ClusterFile, Role, parse_name};
use pbft_command::client_home::read_client_home;
use pbft_command::failure::Failure;
use pbft_command::input::{input_name, read_input};
use pbft_command::output::{FormatOption, escape_path, print_text};
use pbft_files::decode_text;
use pbft_message::{Chain, Genesis, Parameters, ServiceParameters};
use pbft_options::{ServiceArguments, profile_parser};
use pbft_process::ExitCode;
use pbft_services::kv::Founders;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Combine the organisations' cards into a cluster file, which each of them then adopts.
///
/// Anyone can do this, and need not be trusted. The replicas of a new cluster get their ids in the order of the cards.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft ceremony combine *.card --name registry\
        \n  pbft ceremony combine epsilon.card --join alpha/client")]
pub struct Combine {
    /// The files that `pbft ceremony card` wrote.
    #[arg(required = true, value_name = "CARD")]
    cards: Vec<PathBuf>,
    /// Add the cards to the running cluster of this client's or operator's home. Its operators must still admit the new keys.
    #[arg(long, value_name = "HOME")]
    #[arg(conflicts_with_all = ["name", "accounts", "founder_accounts", "open", "test_network", "quota_bytes", "protocol_version"])]
    join: Option<PathBuf>,
    /// The cluster's name.
    #[arg(long, default_value = "cluster", value_parser = parse_name)]
    name: String,
    /// The network between the replicas, which sets the timers. The default is wan, or with --join that of the home.
    #[arg(long, value_parser = profile_parser())]
    profile: Option<Profile>,
    /// Give each organisation an account from the start, with the keys under NAME/ and shared/, and an equal part of the quota. This
    /// is the default.
    #[arg(long)]
    founder_accounts: bool,
    /// Give clients no rights until the operators have signed accounts for them; see `pbft account`.
    #[arg(long)]
    accounts: bool,
    /// Found a cluster without accounts, in which every client may read and erase every key, and any one operator manages the clients.
    #[arg(long, conflicts_with_all = ["accounts", "founder_accounts"])]
    open: bool,
    /// Found a cluster for trials, in which `pbft byzantine` may run.
    #[arg(long)]
    test_network: bool,
    #[command(flatten)]
    service_options: ServiceArguments,
    /// The file to write. It replaces only another cluster file.
    #[arg(long, value_name = "FILE", default_value = ClusterFile::FILE)]
    output: PathBuf,
    #[command(flatten)]
    format: FormatOption,
}

impl Combine {
    pub fn run(self) -> ExitCode {
        self.format.format.end(self.combine().map(|file| (Summary::of(&file), ExitCode::Yes)), |summary| {
            summary.print();
            print_text(&format!("Send {} to every organisation, for pbft ceremony adopt.", escape_path(&self.output)));
        })
    }

    fn combine(&self) -> Result<ClusterFile, Failure> {
        let cards = self.cards.iter().map(|path| read_card(path)).collect::<Result<Vec<_>, _>>()?;
        let (mut seen, mut roles) =
            (BTreeSet::new(), cards.iter().flat_map(|card| card.keys.keys().map(|role| (&card.name, *role))));
        if let Some((name, role)) = roles.find(|named| !seen.insert(*named)) {
            return Err(Failure::configuration(format!("two cards give {name} a {role}: leave one out, or ask for another name")));
        }
        let file = match &self.join {
            Some(home) => self.extend(home, cards)?,
            None => self.found(cards)?,
        };
        file.write(&self.output)?;
        Ok(file)
    }

    fn found(&self, cards: Vec<Card>) -> Result<ClusterFile, Failure> {
        let keys = |role| cards.iter().filter_map(move |card| card.member(role));
        let mut genesis = Genesis {
            name: self.name.clone(),
            test_network: self.test_network,
            parameters: Parameters::default(),
            service: ServiceParameters::default(),
            replicas: keys(Role::Replica).map(Into::into).collect(),
            operators: keys(Role::Operator).map(Into::into).collect(),
            clients: keys(Role::Client).map(Into::into).collect(),
        };
        ServiceOptions::from(self.service_options).apply(&mut genesis)?;
        if self.accounts {
            genesis.require_accounts();
        }
        if self.founder_accounts || !(self.accounts || self.open) {
            Founders::add_to(&mut genesis, &founders(&cards));
        }
        genesis.check().map_err(Failure::configuration)?;
        check_accounts(&genesis).map_err(Failure::configuration)?;
        let (profile, addresses) = (self.profile.unwrap_or(Profile::Wan), Addresses::of_cards(&cards));
        Ok(ClusterFile { chain: Chain::new(Arc::new(genesis)), profile, addresses, cards })
    }

    fn extend(&self, home: &Path, new_cards: Vec<Card>) -> Result<ClusterFile, Failure> {
        let mut file = current_cluster_file(home)?;
        file.profile = self.profile.unwrap_or(file.profile);
        new_cards.into_iter().for_each(|card| file.add(card));
        Ok(file)
    }
}

/// Reads a card from a file, or from standard input if `path` is `-`.
fn read_card(path: &Path) -> Result<Card, Failure> {
    let text = read_input(path, Card::LIMIT).and_then(|bytes| decode_text(&bytes));
    let card = text.map_err(CardError::Read).and_then(|text| Card::parse(&text));
    card.map_err(|error| Failure::configuration(format!("{}: {error}", input_name(path))))
}

/// The organisations' names: first those with a client, in the order of the genesis's clients.
fn founders(cards: &[Card]) -> Vec<&str> {
    let with_client = cards.iter().filter(|card| card.member(Role::Client).is_some());
    let mut seen = BTreeSet::new();
    with_client.chain(cards).map(|card| card.name.as_str()).filter(|name| seen.insert(*name)).collect()
}

/// The cluster file of a client's or operator's home, with the newest hand-offs. A cluster that was founded without cards gets one.
pub fn current_cluster_file(home: &Path) -> Result<ClusterFile, Failure> {
    let (chain, confirmed) = ask_replicas(home)?;
    match (ClusterFile::of_home(home)?, confirmed) {
        (Some(adopted), _) => Ok(ClusterFile { chain, ..adopted }),
        (None, Some(addresses)) => {
            Ok(ClusterFile { chain, profile: Profile::like(read_client_home(home)?.network), addresses, cards: Vec::new() })
        }
        (None, None) => {
            let message = "too few replicas confirmed their addresses: run pbft doctor, and try again";
            Err(Failure::new(ExitCode::Unknown, "NoQuorum", message))
        }
    }
}
