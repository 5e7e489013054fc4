//! Says in plain words what a proposal does.

use super::amendment_text::{client_lines, place};
use super::client_text::edit_effects;
use super::organisation::missing_card;
use super::policy_text::{edit_text, edits_of};
use super::policy_warnings::{for_signer, is_strict};
use crate::ceremony::Names;
use crate::ceremony::service_options::{describe_settings, enforced_quota};
use crate::ceremony::summary::size_text;
use crate::changes::error::Error;
use crate::changes::proposal::format::Subject;
use pbft_crypto::PublicKey;
use pbft_message::{
    Amendment, Chain, Change, ClientEdits, ClientId, Configuration, Genesis, ORGANISATIONS_PROTOCOL, OrganisationChange,
    Parameters, PolicyChange, ReplicaEntry, ReplicaId, ServiceParameters, Succession,
};
use pbft_services::kv::{ACCESS_STORE_VERSION, SEALING_STORE_VERSION, SealedFormat, is_store};
use pbft_text::size;
use serde::Serialize;
use std::sync::Arc;

/// The effects of a proposal, and the reasons to think twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Description {
    /// The effects, one to a line.
    pub effects: Vec<String>,
    /// The risks that an approver should weigh.
    pub warnings: Vec<String>,
}

impl Description {
    pub(crate) fn of_clients(edits: &ClientEdits) -> Self {
        Self { effects: edit_effects(edits), warnings: Vec::new() }
    }

    /// Describes a proposal for the newest epoch of `chain`. Fails if it is not valid.
    pub fn of(subject: &Subject, chain: &Chain) -> Result<Self, Error> {
        match subject {
            Subject::Change(change) => {
                let mut description = Self::without_edits(change, chain)?;
                if let Some(policy) = PolicyChange::within(change) {
                    description.append(of_policy(&policy, chain.head())?);
                }
                Ok(description)
            }
            Subject::Succession(succession) => of_succession(succession, chain.head()),
            Subject::Policy(change) => match ClientEdits::within(change) {
                Some(edits) => Ok(Self::of_clients(&edits)),
                None => of_policy(change, chain.head()),
            },
        }
    }

    /// Describes a change of the configuration, apart from any edits of the policy that it carries.
    pub(crate) fn without_edits(change: &Change, chain: &Chain) -> Result<Self, Error> {
        let next = chain.head().apply(change)?;
        Ok(of_change(&change.amendment, chain.head(), &next))
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.effects.extend(other.effects);
        self.warnings.extend(other.warnings);
    }

    /// Adds its organisation's name to each key.
    pub(crate) fn named(self, names: &Names) -> Self {
        Self { effects: self.effects.iter().map(|line| names.annotate(line)).collect(), ..self }
    }

    /// Says whether a replica's own organisation vouches for the keys that replace it, unless a card has those keys.
    /// A whole organisation that joins needs a card.
    pub(crate) fn with_owners_word(
        mut self,
        subject: &Subject,
        signers: &[ClientId],
        current: &Configuration,
        names: &Names,
    ) -> Self {
        let Subject::Change(change) = subject else { return self };
        self.warnings.extend(missing_card(change, names));
        let Amendment::ReplaceReplica { replica, keys, .. } = &change.amendment else { return self };
        let Some(owner) = names.of_replica(current.amended(), *replica) else { return self };
        if names.of_key(keys.signing_key).is_some() {
            return self;
        }
        if signers.iter().any(|signer| names.of_key(signer.0).as_ref() == Some(&owner)) {
            self.effects.push(format!("{owner} runs this replica, and its operator vouches for the new keys: they get its name."));
        } else {
            self.warnings.push(format!("{owner} runs this replica, and has not vouched for the new keys: find out who holds them"));
        }
        self
    }
}

fn of_policy(change: &PolicyChange, current: &Configuration) -> Result<Description, Error> {
    let heading = format!("Change revision {} of the policy:", change.revision);
    let edits = edits_of(change)?;
    let effects = std::iter::once(heading).chain(edits.iter().map(|edit| format!("- {}", edit_text(edit)))).collect();
    Ok(Description { effects, warnings: for_signer(&edits, change.revision, current) })
}

fn effects_of(amendment: &Amendment, current: &Configuration, next: &Configuration) -> Vec<String> {
    let (before, after) = (current.amended(), next.amended());
    let old_keys = |replica: &ReplicaId| before.replica(*replica).map(|keys| key_lines("old", keys)).unwrap_or_default();
    match amendment {
        Amendment::AddReplica { keys, address } => {
            [vec![format!("Add replica {}, {}.", before.replica_count(), place(address))], key_lines("new", keys)].concat()
        }
        Amendment::RemoveReplica { replica } => {
            let is_last = replica.0 as usize == after.replica_count();
            let renumbered = if is_last { "" } else { " The replicas above it move down by one id." };
            [vec![format!("Remove replica {replica}.{renumbered}")], old_keys(replica)].concat()
        }
        Amendment::ReplaceReplica { replica, keys, address } => {
            let place = address.as_ref().map_or_else(|| "at the same address".to_owned(), place);
            [vec![format!("Replace the keys of replica {replica}, {place}.")], old_keys(replica), key_lines("new", keys)].concat()
        }
        Amendment::Operators { add, remove, threshold } => {
            let added =
                add.iter().map(|entry| format!("Add operator {}, with transport key {}.", entry.signing_key, entry.transport_key));
            let removed = remove.iter().map(|operator| format!("Remove operator {operator}."));
            let (old, count) = (current.threshold(), after.operators.len());
            let rule = if (old, before.operators.len()) == (*threshold, count) {
                format!("A change still needs {threshold} of {count} operators.")
            } else {
                format!("A change then needs {threshold} of {count} operators, instead of {old} of {}.", before.operators.len())
            };
            added.chain(removed).chain([rule]).collect()
        }
        Amendment::Parameters(parameters) => changed_parameters(&before.parameters, parameters),
        Amendment::Quota { bytes } => {
            let old = current.service_settings().quota_bytes;
            vec![format!("Set the quota to {} (now {}).", size::display(*bytes), size::display(old))]
        }
        Amendment::Organisation(change) => {
            let mut effects = vec!["All of the following takes effect together, or none of it.".to_owned()];
            for part in amendment.parts() {
                effects.extend(effects_of(&part, current, next));
            }
            effects.extend(client_lines(change));
            effects
        }
        _ => vec![
            version_line("protocol", current.protocol_version().into(), next.protocol_version().into()),
            version_line("service", current.service_version(), next.service_version()),
        ],
    }
}

fn version_line(subject: &str, current: u32, next: u32) -> String {
    if next == current {
        return format!("Keep the {subject} version at {current}.");
    }
    format!("Set the {subject} version to {next} (now {current}).")
}

fn of_change(amendment: &Amendment, current: &Configuration, next: &Configuration) -> Description {
    let (before, after) = (current.amended(), next.amended());
    let mut effects = effects_of(amendment, current, next);
    if before.replica_count() != after.replica_count() {
        effects.push(format!("The cluster goes from {} to {}.", size_text(before), size_text(after)));
    }
    // Builds without membership changes have only the first versions.
    let runs_on_first_release = current.epoch().0 == 0 && current.protocol_version() == 1 && current.service_version() == 1;
    let first = runs_on_first_release
        .then(|| "after this first change, no replica can go back to a build that lacks membership changes".to_owned());
    let is_raised = next.protocol_version() > current.protocol_version() || next.service_version() > current.service_version();
    let software = if after.service.program { "a release or a program" } else { "a release" };
    let raised = is_raised.then(|| format!("after this change, no replica can go back to {software} that lacks these versions"));
    let guards = (is_store(after) && current.service_version() == ACCESS_STORE_VERSION && is_strict(next)).then(|| {
        "an account that lost its rights before this change stays in its guards: afterwards, repeat pbft account revoke --all for it"
            .to_owned()
    });
    let [old_format, new_format] = [current, next].map(|configuration| SealedFormat::newest_in(configuration.service_version()));
    let has_seals = is_store(after) && current.service_version() >= SEALING_STORE_VERSION;
    let readers = (has_seals && old_format != new_format).then(|| {
        "programs before release 0.1.5 then take new sealed values for plain ones: first upgrade all that read a sealed range"
            .to_owned()
    });
    let needs_one = amendment.parts().iter().any(|part| matches!(part, Amendment::Operators { threshold: 1, .. }));
    let lone = (needs_one && after.operators.len() > 1).then(|| "any single operator can then take over the cluster".to_owned());
    let outgrown = (after.max_faulty() > before.max_faulty())
        .then(|| format!("a client tolerates {} faulty replicas only once it has learnt of this change", after.max_faulty()));
    let organisation = amendment.organisation();
    // A cluster that was founded with this version has never had such programs.
    let followers = (organisation.is_some() && current.genesis().protocol_version() < ORGANISATIONS_PROTOCOL).then(|| {
        "clients and gateways before release 0.1.5 cannot follow this change, and get no more answers: first upgrade them"
            .to_owned()
    });
    let expels = organisation.is_some_and(OrganisationChange::expels_without_policy);
    let strangers = (expels && !current.clients_need_approvals()).then(|| {
        "this cluster has no accounts, so the operator that leaves can add clients alone until it has left: afterwards, check \
         pbft client list, and revoke those that nobody claims"
            .to_owned()
    });
    Description {
        effects,
        warnings: [
            followers,
            strangers,
            first,
            lone,
            unanimity_warning(current, next),
            outgrown,
            stranded_clients(current, next),
            quota_warning(current, next),
            raised,
            readers,
            guards,
        ]
        .into_iter()
        .flatten()
        .collect(),
    }
}

/// The warning for a removal that leaves no operator to spare.
fn unanimity_warning(current: &Configuration, next: &Configuration) -> Option<String> {
    let left = next.amended().operators.len();
    let is_removal = left < current.amended().operators.len();
    let needs_all = left > 1 && next.threshold() as usize == left;
    (is_removal && needs_all)
        .then(|| format!("all {left} remaining operators must then sign: if one loses its key, no change can be made"))
}

/// The warning for a change that introduces or lowers a quota, or sets one that has no effect yet.
fn quota_warning(current: &Configuration, next: &Configuration) -> Option<String> {
    let [old, new] = [current, next].map(|configuration| enforced_quota(configuration.amended(), configuration.service_settings()));
    let Some(new) = new else {
        let is_changed = current.service_settings().quota_bytes != next.service_settings().quota_bytes;
        return (is_changed && is_store(next.amended()))
            .then(|| "service version 1 has no quota: it takes effect with pbft change version --service-version 7".to_owned());
    };
    let holder = if is_store(next.amended()) { "store" } else { "service" };
    let warning = format!("if the {holder} holds more than the quota of {}, writes that grow it are refused", size::display(new));
    old.is_none_or(|old| new < old).then_some(warning)
}

/// The warning for a change that takes away a replica that the genesis lists.
fn stranded_clients(current: &Configuration, next: &Configuration) -> Option<String> {
    let genesis = next.genesis();
    let founders = |configuration: &Configuration| {
        genesis.replicas.iter().filter(|entry| configuration.replica_with(entry.signing_key).is_some()).count()
    };
    let left = Some(founders(next)).filter(|left| *left < founders(current) && founders(current) >= genesis.weak_quorum())?;
    let effect = match left {
        _ if left < genesis.weak_quorum() => "this change strands them: they get no more answers",
        _ if left < genesis.quorum() => "their commands that wait for a quorum then fail",
        // A new cluster is unlikely to have such programs, so it is warned only if they would stop working.
        _ if genesis.service.program || genesis.service_settings().version > ACCESS_STORE_VERSION => return None,
        _ => "they keep trusting the removed keys",
    };
    Some(format!(
        "client programs built before membership changes know only the genesis's {} replicas, of which {left} will remain, and \
         {effect}; upgrade those programs first",
        genesis.replica_count()
    ))
}

fn of_succession(succession: &Succession, current: &Configuration) -> Result<Description, Error> {
    let Succession { successor, sequence, .. } = succession;
    successor.check().map_err(Error::BadSuccessor)?;
    let state = successor.initial_state().ok_or(Error::NoInitialState)?;
    let mut effects = vec![
        format!("Give up this cluster, and continue in cluster {}.", successor.cluster_id()),
        format!("It starts in state {state}, which holds the writes up to sequence number {sequence}."),
        format!("It has {}, and {} clients.", size_text(successor), successor.clients.len()),
    ];
    if let Some(threshold) = successor.parameters.first_threshold {
        effects.push(format!("A change needs {threshold} of its {} operators.", successor.operators.len()));
    }
    let settings = successor.service_settings();
    effects.push(format!("Its service has {}.", describe_settings(settings.version, enforced_quota(successor, settings))));
    effects
        .extend(successor.replica_ids().zip(&successor.replicas).flat_map(|(id, keys)| key_lines(&format!("replica {id}"), keys)));
    for (role, entries) in [("operator", &successor.operators), ("client", &successor.clients)] {
        effects.extend(
            entries.iter().map(|entry| format!("  {role} {}, with transport key {}", entry.signing_key, entry.transport_key)),
        );
    }
    // The successor starts with the version and the quota that the lost cluster has reached, which are described above.
    let ServiceParameters { first_version, first_quota_bytes, .. } = successor.service;
    let service = ServiceParameters { first_version, first_quota_bytes, ..current.amended().service.clone() };
    if (&successor.service, successor.test_network) != (&service, current.amended().test_network) {
        return Err(Error::ForeignSuccessor);
    }
    let parameters = Parameters { first_threshold: current.amended().parameters.first_threshold, ..successor.parameters.clone() };
    if parameters != current.amended().parameters {
        effects.extend(changed_parameters(&current.amended().parameters, &parameters));
    }
    let fence = "stop all old replicas for good before the successor starts, or both clusters may accept writes";
    let mut warnings = vec![fence.to_owned(), restored_access(sequence.0)];
    warnings.extend(reset_settings(successor, current));
    let strangers = successor.operators.iter().filter(|entry| !current.is_operator(entry.signing_key));
    warnings.extend(strangers.map(|entry| {
        format!(
            "{} becomes an operator, so pbft recover did not write this, unless the cluster was lost while admitting it",
            entry.signing_key
        )
    }));
    Ok(Description { effects, warnings })
}

/// The warning that a recovery also takes access control back in time.
pub fn restored_access(sequence: u64) -> String {
    format!(
        "clients, the policy, users and passwords return to their state at sequence number {sequence}. Whoever was revoked or lost \
         rights after that has access again: repeat those changes before clients can reach the successor"
    )
}

/// Warnings for the settings that a successor does not keep.
pub fn reset_settings(successor: &Genesis, current: &Configuration) -> Vec<String> {
    let first = Chain::new(Arc::new(successor.clone()));
    let settings = [
        ("number of required signatures", "threshold", first.head().threshold().into(), current.threshold().into()),
        ("service version", "version --service-version", first.head().service_version().into(), current.service_version().into()),
        ("quota in bytes", "quota", first.head().service_settings().quota_bytes, current.service_settings().quota_bytes),
    ];
    let warning = |(name, command, new, old): (&str, &str, u64, u64)| {
        (new != old).then(|| format!("the successor's {name} is {new}, not {old}: first of all, run pbft change {command} {old}"))
    };
    settings.into_iter().filter_map(warning).collect()
}

fn changed_parameters(before: &Parameters, after: &Parameters) -> Vec<String> {
    let [before, after] = [before, after].map(|parameters| toml::Table::try_from(parameters).unwrap_or_default());
    let line = |(name, value): (&String, &toml::Value)| {
        before.get(name).filter(|old| *old != value).map(|old| format!("Set {name} to {value} (now {old})."))
    };
    let lines: Vec<String> = after.iter().filter_map(line).collect();
    if lines.is_empty() { vec!["Keep all parameters as they are.".to_owned()] } else { lines }
}

fn key_lines(owner: &str, keys: &ReplicaEntry) -> Vec<String> {
    let line = |(kind, key): (&str, PublicKey)| format!("  {owner} {kind} {key}");
    [("signing key:  ", keys.signing_key), ("transport key:", keys.transport_key)].map(line).into()
}
