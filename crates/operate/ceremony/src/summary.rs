//! Says in plain words what a cluster file holds, so that its author need not be trusted.

use crate::commands::genesis::warnings;
use pbft_ceremony::profile::Profile;
use pbft_ceremony::service_options::{describe_settings, enforced_quota};
use pbft_ceremony::{Card, ClusterFile, Names, PublicKeys, Role};
use pbft_changes::{first_policy, size_text};
use pbft_command::output::{print_table, print_text, print_warning};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Parameters, ReplicaId, ServiceParameters};
use pbft_process::escape;
use pbft_services::kv::Account;
use serde::Serialize;
use std::collections::BTreeSet;

const WORDS_PER_LINE: usize = 6;

#[derive(Serialize)]
pub struct Summary {
    ok: bool,
    cluster_id: Digest,
    description: Vec<String>,
    members: Vec<Member>,
    pub warnings: Vec<String>,
    pub words: String,
}

#[derive(Serialize)]
struct Member {
    /// `None` if the key is on no card, and nobody has vouched for it.
    organisation: Option<String>,
    role: Role,
    replica: Option<ReplicaId>,
    /// Whether the genesis or a hand-off lists the key. Neither lists the clients that were added later.
    listed: bool,
    address: Option<String>,
    client_address: Option<String>,
    #[serde(flatten)]
    keys: PublicKeys,
}

impl Summary {
    pub fn of(file: &ClusterFile) -> Self {
        let current = file.chain.head();
        let mut seen: BTreeSet<PublicKey> = BTreeSet::new();
        // A successor keeps the lost cluster's cards for their operators and clients. Their replicas precede its founders.
        let has_founder =
            |card: &Card| card.member(Role::Replica).is_some_and(|keys| file.founder_with(keys.signing_key).is_some());
        let inherited = file.genesis().initial_state().and_then(|_| file.cards.iter().position(has_founder)).unwrap_or(0);
        let on_cards = file.cards.iter().skip(inherited).flat_map(|card| card.keys.clone());
        let unlisted = on_cards.filter(|(_, keys)| !current.has_listed(keys.signing_key));
        let distinct = file.members().chain(unlisted).filter(|(_, keys)| seen.insert(keys.signing_key));
        let names = Names::of_file(file);
        let members: Vec<Member> = distinct.map(|(role, keys)| Member::of(file, &names, role, keys)).collect();
        let mut warnings = warnings(current.amended());
        warnings.extend(members.iter().filter_map(|member| member.warning(file)));
        let mut named = BTreeSet::new();
        for Member { organisation, role, keys, .. } in &members {
            if let Some(name) = organisation.as_ref().filter(|name| !named.insert((*name, *role))) {
                warnings.push(format!(
                    "{name} has a further {role}, {}: have {name} confirm that it is theirs",
                    keys.signing_key.short()
                ));
            }
        }
        Self {
            ok: true,
            cluster_id: file.chain.cluster_id(),
            description: describe(file),
            members,
            warnings,
            words: file.words().join(" "),
        }
    }

    pub fn print(&self) {
        self.description.iter().for_each(|line| print_text(&escape(line)));
        print_table(&["organisation", "role", "address", "key"], self.members.iter().map(Member::row));
        self.warnings.iter().for_each(|warning| print_warning(warning));
        let lines: Vec<String> =
            self.words.split(' ').collect::<Vec<_>>().chunks(WORDS_PER_LINE).map(|line| line.join(" ")).collect();
        print_text(&format!("Every organisation must see the same words:\n\n    {}\n", lines.join("\n    ")));
    }
}

impl Member {
    fn of(file: &ClusterFile, names: &Names, role: Role, keys: PublicKeys) -> Self {
        let current = file.chain.head();
        let replica = current.replica_with(keys.signing_key);
        let (address, client_address) = file.addresses_of(keys.signing_key).map(Into::into).unzip();
        Self {
            organisation: names.of_key(keys.signing_key),
            role,
            replica,
            listed: current.has_listed(keys.signing_key),
            address: address.cloned(),
            client_address: client_address.filter(|_| client_address != address).cloned(),
            keys,
        }
    }

    fn warning(&self, file: &ClusterFile) -> Option<String> {
        let Self { role, keys, .. } = self;
        if self.organisation.is_none() {
            return Some(format!("the {role} {} is on no card: find out who holds it", keys.signing_key));
        }
        let card = file.card_with(keys.signing_key)?;
        let has_addresses = file.addresses_of(keys.signing_key) == card.addresses();
        let differs = card.member(*role) != Some(*keys) || (*role == Role::Replica && !has_addresses);
        differs.then(|| format!("the {role} of {} has another address or transport key than its card says", card.name))
    }

    fn row(&self) -> [String; 4] {
        let role = match (self.replica, self.role) {
            (Some(id), _) => format!("replica {id}"),
            (None, role) if self.listed => role.to_string(),
            (None, Role::Client) => "client, if admitted".to_owned(),
            (None, role) => format!("{role}, not admitted"),
        };
        let for_clients = self.client_address.as_ref().map(|address| format!(", clients {address}")).unwrap_or_default();
        let address = escape(&(self.address.clone().unwrap_or_default() + &for_clients));
        [self.organisation.clone().unwrap_or_else(|| "NO CARD".to_owned()), role, address, self.keys.signing_key.short()]
    }
}

fn describe(file: &ClusterFile) -> Vec<String> {
    let (current, genesis) = (file.chain.head(), file.chain.head().amended());
    let store = describe_settings(current.service_version(), enforced_quota(genesis, current.service_settings()));
    let sites = if file.profile == Profile::Wan { "distant sites" } else { "a single site" };
    let accounts: Vec<String> = first_policy(current).accounts.iter().skip(1).map(describe_account).collect();
    let rights = match genesis.has_accounts() {
        true if accounts.is_empty() => "have no rights",
        true => "have only the rights of their organisation's account",
        false => "may read and write every key",
    };
    let mut lines = vec![
        format!("Cluster {:?} has {}.", genesis.display_name(), size_text(genesis)),
        format!("Any {} of its {} operators control it.", current.threshold(), genesis.operators.len()),
        format!("Unless a policy that they have signed says otherwise, clients {rights}."),
        format!("The store has {store}. The protocol has version {}, with timers for {sites}.", current.protocol_version()),
    ];
    lines.extend(accounts);
    lines.push(match file.chain.epoch().0 {
        0 if genesis.initial_state().is_some() => "It is a SUCCESSOR, and starts with the data of a lost cluster.".to_owned(),
        0 => "The admitted replicas and operators are its founders.".to_owned(),
        changes => format!("It is ALREADY RUNNING, in epoch {changes}. Stop if you expect to found a new cluster."),
    });
    if genesis.test_network {
        lines.push("It is a TEST network: development keys and Byzantine replicas are allowed.".to_owned());
    }
    if genesis.parameters != Parameters::default() {
        lines.push(format!("Its parameters are not the defaults: {}", differences(&genesis.parameters)));
    }
    if genesis.service != ServiceParameters::default() {
        lines.push(format!("Its service is not the default: {}", differences(&genesis.service)));
    }
    lines
}

fn describe_account(account: &Account) -> String {
    let ranges: Vec<String> = account.write.intervals().iter().map(ToString::to_string).collect();
    let quota = rounded_size(account.quota_bytes);
    format!("The account {} starts with {quota}, for {}.", account.name, ranges.join(" and "))
}

/// An equal share of the quota is rarely a whole number of any unit.
fn rounded_size(bytes: u64) -> String {
    let unit: u64 = match bytes {
        0..10_240 => 1,
        10_240..10_485_760 => 1 << 10,
        _ => 1 << 20,
    };
    let rounded = bytes.div_euclid(unit).saturating_mul(unit);
    let text = pbft_files::size::display(rounded);
    if rounded == bytes { text } else { format!("about {text}") }
}

/// The settings that differ from their defaults.
fn differences<T: Default + Serialize>(settings: &T) -> String {
    let [defaults, settings] = [&T::default(), settings].map(|settings| toml::Table::try_from(settings).unwrap_or_default());
    let changed = settings.iter().filter(|(name, value)| defaults.get(*name) != Some(value));
    changed.map(|(name, value)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ")
}
