//! Says in plain words what a cluster file holds, so that its author need not be trusted.

use crate::ceremony::card::{Card, PublicKeys, Role};
use crate::ceremony::cluster_file::ClusterFile;
use crate::ceremony::genesis_checks::warnings;
use crate::ceremony::names::Names;
use crate::ceremony::profile::Profile;
use crate::ceremony::service_options::{describe_settings, enforced_quota};
use pbft_crypto::{Digest, PublicKey};
use pbft_message::{Configuration, Genesis, Parameters, ReplicaId, ServiceParameters, codec};
use pbft_services::kv::{Account, AccountEdit, Policy, PolicyEdit};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The facts that an organisation checks before it adopts a cluster file. The texts are not escaped for a terminal.
#[derive(Debug, Serialize)]
pub struct Summary {
    /// The cluster's id.
    pub cluster_id: Digest,
    /// Sentences about the cluster's size, rights and settings.
    pub description: Vec<String>,
    /// The current members, and then the keys on cards that are not admitted yet.
    pub members: Vec<Member>,
    /// The reasons to think twice.
    pub warnings: Vec<String>,
    /// The file's fingerprint, as words with spaces between them.
    pub words: String,
}

/// A pair of keys in a cluster file.
#[derive(Debug, Serialize)]
pub struct Member {
    /// `None` if the key is on no card, and nobody has vouched for it.
    pub organisation: Option<String>,
    /// The purpose of the keys.
    pub role: Role,
    /// The id of a current replica.
    pub replica: Option<ReplicaId>,
    /// Whether the genesis or a hand-off lists the key. A later client is listed only if it joined with its organisation.
    pub listed: bool,
    /// The address at which the others reach a replica.
    pub address: Option<String>,
    /// The address at which clients reach it, if that differs.
    pub client_address: Option<String>,
    /// The keys.
    #[serde(flatten)]
    pub keys: PublicKeys,
}

impl Summary {
    /// Summarises a file. `built_in_services` names the services that `pbftd` runs.
    pub fn of(file: &ClusterFile, built_in_services: &[&str]) -> Self {
        let current = file.chain.head();
        let mut seen: BTreeSet<PublicKey> = BTreeSet::new();
        // A successor keeps the lost cluster's cards for their operators and clients. Their replicas precede its founders.
        let has_founder =
            |card: &Card| card.member(Role::Replica).is_some_and(|keys| file.founder_with(keys.signing_key).is_some());
        let inherited = file.genesis().initial_state().and_then(|_| file.cards.iter().position(has_founder)).unwrap_or(0);
        let on_cards = file.cards.iter().skip(inherited).flat_map(|card| card.keys.clone());
        let clients = handed_off_clients(file);
        let is_revoked = |key: PublicKey| clients.get(&key) == Some(&false);
        let unlisted = on_cards.filter(|(_, keys)| !current.has_listed(keys.signing_key) && !is_revoked(keys.signing_key));
        let distinct = file.members().chain(unlisted).filter(|(_, keys)| seen.insert(keys.signing_key));
        let names = Names::of_file(file);
        let mut members: Vec<Member> = distinct.map(|(role, keys)| Member::of(file, &names, role, keys)).collect();
        for member in &mut members {
            member.listed |= clients.contains_key(&member.keys.signing_key);
        }
        let mut warnings = warnings(current.amended(), built_in_services);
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
        Self { cluster_id: file.chain.cluster_id(), description: describe(file), members, warnings, words: file.words().join(" ") }
    }

    /// Whether `given` has the file's words, in any case and with any separators.
    pub fn has_words(&self, given: &str) -> bool {
        let given = given.to_lowercase();
        let words = given.split(|char: char| !char.is_alphabetic()).filter(|word| !word.is_empty());
        words.eq(self.words.split(' '))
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
}

/// The clients that changes of organisations have admitted (`true`) or revoked (`false`).
fn handed_off_clients(file: &ClusterFile) -> BTreeMap<PublicKey, bool> {
    let mut clients = BTreeMap::new();
    for hand_off in file.chain.hand_offs() {
        let change = &hand_off.change.change;
        let Some(organisation) = change.amendment.organisation() else { continue };
        clients.extend(organisation.add_clients.iter().map(|entry| (entry.signing_key.0, true)));
        clients.extend(organisation.revoke_clients.iter().map(|client| (client.0, false)));
        let edits: Vec<PolicyEdit> = codec::decode(&organisation.policy_edits).unwrap_or_default();
        clients.extend(edits.iter().filter_map(|edit| match edit {
            PolicyEdit::Account(_, AccountEdit::AddKey { keys, .. }) => Some((keys.signing_key.0, true)),
            PolicyEdit::Account(_, AccountEdit::RevokeKey(client)) => Some((client.0, false)),
            _ => None,
        }));
    }
    clients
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
    ];
    let protocol = format!("The protocol has version {}, with timers for {sites}.", current.protocol_version());
    let mut service = genesis.service.clone();
    if service.program {
        lines.push(format!("Its service is the program {:?}, which decides what each client may do.", service.name));
        lines.push(format!("The service has {store}. {protocol}"));
        if let Some(digest) = service.first_state.take().filter(|_| genesis.initial_state().is_none()) {
            lines.push(format!("It starts from the state with the digest {digest}: compare that with pbft service digest FILE."));
        }
        // These are said, so only other settings count as differences below.
        service = ServiceParameters { name: ServiceParameters::default().name, program: false, ..service };
        (service.first_version, service.first_quota_bytes) = (None, None);
    } else {
        lines.push(format!("Unless a policy that they have signed says otherwise, clients {rights}."));
        lines.push(format!("The store has {store}. {protocol}"));
    }
    if file.chain.epoch().0 == 0 {
        lines.extend(accounts);
    } else if !accounts.is_empty() {
        lines.push("Its accounts may have changed since it was founded: see pbft account list.".to_owned());
    }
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
    if service != ServiceParameters::default() {
        lines.push(format!("Its service is not the default: {}", differences(&service)));
    }
    lines
}

/// The number of replicas in words, with the faults that they tolerate and their quorum.
pub fn size_text(members: &Genesis) -> String {
    format!("{} replicas (f = {}, a quorum is {})", members.replica_count(), members.max_faulty(), members.quorum())
}

/// The policy with which a cluster starts.
pub fn first_policy(configuration: &Configuration) -> Policy {
    Policy::first(configuration.genesis()).unwrap_or_else(|_| Policy::closed())
}

fn describe_account(account: &Account) -> String {
    // Only the founders of a program's cluster write nothing.
    if account.write.intervals().is_empty() {
        return format!("The account {} may read the program's whole state.", account.name);
    }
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
    let text = pbft_text::size::display(rounded);
    if rounded == bytes { text } else { format!("about {text}") }
}

/// The settings that differ from their defaults.
fn differences<T: Default + Serialize>(settings: &T) -> String {
    let [defaults, settings] = [&T::default(), settings].map(|settings| toml::Table::try_from(settings).unwrap_or_default());
    let changed = settings.iter().filter(|(name, value)| defaults.get(*name) != Some(value));
    changed.map(|(name, value)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ")
}
