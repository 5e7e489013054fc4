//! The commands for the proposals that the cluster carries (R36).

use super::shown::Shown;
use crate::commands::account::{CurrentPolicy, approve_policy, report_if_done};
use crate::membership::describe::Description;
use crate::membership::liars::Liars;
use crate::membership::proposal::{Proposal, Subject, operators_of};
use crate::membership::propose::Outcome;
use crate::membership::signers::Signers;
use crate::membership::withdraw::{not_withdrawn, withdraw};
use pbft_ceremony::Names;
use pbft_command::client_home::{ClientOptions, Cluster};
use pbft_command::failure::Failure;
use pbft_command::output::{Format, escape_path, print_text};
use pbft_command::signing_key::SigningKey;
use pbft_crypto::Digest;
use pbft_diagnosis::postings::Postings;
use pbft_diagnosis::submit_change::{newest_change, refusal};
use pbft_message::{Approval, Chain, Change, ChangeError, ClientId, PendingChange, PostedChange};
use pbft_options::home_names;
use pbft_process::ExitCode;
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Sign a proposal as an operator, and post the signature. The last approval that a change needs also applies it.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  pbft proposal approve ID --home net/operator\n  pbft proposal approve policy-1.toml --home net/operator"
)]
pub struct Approve {
    /// The id that `pbft proposal list` shows, or a proposal file. A file is posted with the signatures that it has.
    #[arg(value_name = "ID|FILE")]
    proposal: PathBuf,
    /// Make the change although some replicas have not confirmed that their build and settings can follow it.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// Withdraw your approval. A proposal without approvals is no longer listed.
///
/// The replicas then count no copy of your signature, such as one in an exported file, until you run `pbft proposal approve` again.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft proposal withdraw ID --home net/operator")]
pub struct Withdraw {
    /// The id that `pbft proposal list` shows, or a proposal file.
    #[arg(value_name = "ID|FILE")]
    proposal: PathBuf,
    #[command(flatten)]
    client: ClientOptions,
}

/// Write a posted proposal and its signatures to a file, for an operator whose key stays offline.
#[derive(clap::Args)]
#[command(after_help = "Example:\n  pbft proposal export ID change.toml --home net/client-0")]
pub struct Export {
    /// The id that `pbft proposal list` shows.
    #[arg(value_parser = parse_id)]
    id: Digest,
    /// The file to write.
    file: PathBuf,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct Listed {
    ok: bool,
    proposals: Vec<Shown>,
}

/// The verified proposals, and the state to which they apply.
struct Pending {
    chain: Chain,
    changes: BTreeMap<Digest, PendingChange>,
    /// `None` if no proposal changes the policy.
    policy: Option<CurrentPolicy>,
    /// Empty if no proposal changes the replicas.
    liars: Liars,
}

impl Pending {
    async fn fetch(cluster: &Cluster) -> Result<Self, Failure> {
        let chain = cluster.current_chain().await?;
        let mut changes = Postings::fetch_from_quorum(&cluster.client, cluster.timeout).await?.pending(chain.head());
        let needs_policy = changes.values().any(|pending| matches!(pending.change, PostedChange::Policy(_)));
        let policy =
            if needs_policy && CurrentPolicy::exists(chain.head()) { Some(CurrentPolicy::fetch(cluster).await?) } else { None };
        changes.retain(|_, pending| match &pending.change {
            PostedChange::Configuration(_) => true,
            PostedChange::Policy(change) => policy.as_ref().is_none_or(|policy| !policy.has_passed(change)),
        });
        let changes_replicas = changes
            .values()
            .any(|pending| matches!(&pending.change, PostedChange::Configuration(change) if Liars::matter_to(&change.amendment)));
        let liars = if changes_replicas { Liars::fetch(cluster).await } else { Liars::default() };
        Ok(Self { chain, changes, policy, liars })
    }

    fn none(chain: Chain) -> Self {
        Self { chain, changes: BTreeMap::new(), policy: None, liars: Liars::default() }
    }

    fn find(&self, id: Digest) -> Result<&PendingChange, Failure> {
        self.changes.get(&id).ok_or_else(|| {
            let message = format!(
                "no proposal {id} is pending. It may have taken effect, expired or been withdrawn, or another change came first: see \
                 pbft proposal list"
            );
            Failure::new(ExitCode::Refused, "UnknownProposal", message)
        })
    }

    /// A posted proposal, or one that has changed the cluster already. It comes without its approvals: if they were posted again,
    /// their operators could no longer withdraw them.
    fn unsigned_proposal(&self, id: Digest) -> Result<Proposal, Failure> {
        let subject = match newest_change(&self.chain, |made| made.digest() == id) {
            Some(made) => Subject::Change(made.clone()),
            None => self.find(id)?.change.clone().into(),
        };
        Ok(Proposal::new(subject, &self.chain))
    }

    fn proposal(&self, pending: &PendingChange) -> Proposal {
        let mut proposal = Proposal::new(pending.change.clone().into(), &self.chain);
        proposal.add_approvals(pending.approvals.iter().copied());
        proposal
    }

    /// Any operator can post an invalid change, which must not keep the others from being listed.
    fn describe(&self, subject: &Subject, signers: &Signers) -> Description {
        let described = match (subject, &self.policy) {
            (Subject::Policy(change), Some(policy)) => policy.describe(change, signers),
            _ => Description::of(subject, &self.chain),
        };
        let mut description = described.unwrap_or_else(|failure| Description {
            effects: vec!["It cannot take effect.".to_owned()],
            warnings: vec![failure.message],
        });
        if let Subject::Change(change) = subject {
            self.liars.explain(&mut description, &change.amendment, self.chain.head(), &signers.names);
            description.warnings.extend(self.displaced_eviction(change, &signers.names));
        }
        description
    }

    /// The warning for a change that would make the pending eviction of a liar stale.
    fn displaced_eviction(&self, change: &Change, names: &Names) -> Option<String> {
        let evicts = |change: &Change| self.liars.is_eviction(&change.amendment, self.chain.head(), names);
        let is_eviction = |pending: &PendingChange| matches!(&pending.change, PostedChange::Configuration(other) if evicts(other));
        let (id, _) = self.changes.iter().find(|(_, pending)| is_eviction(pending)).filter(|_| !evicts(change))?;
        Some(format!("the pending proposal {id} evicts a proven liar, and becomes stale if this one takes effect first"))
    }

    fn show(&self, pending: &PendingChange, names: &Names) -> Result<Shown, Failure> {
        let proposal = self.proposal(pending);
        let signers = Signers { names: names.following(&self.chain), operators: operators_of(&pending.approvals) };
        Ok(Shown::new(&proposal, self.describe(&proposal.subject, &signers), &self.chain, names)?.posted(pending.expiry))
    }
}

fn fetch(options: &ClientOptions) -> Result<Pending, Failure> {
    options.run(|cluster| async move { Pending::fetch(&cluster).await })
}

pub fn list(options: &ClientOptions) -> ExitCode {
    let names = home_names(&options.home);
    let proposals = fetch(options).and_then(|all| all.changes.values().map(|pending| all.show(pending, &names)).collect());
    options.format.end(proposals.map(|proposals| (Listed { ok: true, proposals }, ExitCode::Yes)), |listed| {
        if listed.proposals.is_empty() {
            print_text("No proposal is pending.");
        }
        listed.proposals.iter().for_each(Shown::print);
    })
}

pub fn show(id: Digest, options: &ClientOptions) -> Result<Shown, Failure> {
    let all = fetch(options)?;
    all.show(all.find(id)?, &home_names(&options.home))
}

impl Approve {
    pub fn run(self) -> ExitCode {
        self.approve().unwrap_or_else(|failure| self.client.format.fail(&failure))
    }

    fn approve(&self) -> Result<ExitCode, Failure> {
        let id = as_id(&self.proposal)?;
        let file = if id.is_none() { Some(Proposal::read_to_sign(&self.proposal)?) } else { None };
        if matches!(&file, Some(Proposal { subject: Subject::Succession(_), .. })) {
            return Err(Failure::configuration("a lost cluster cannot carry a proposal: use pbft proposal sign"));
        }
        // A file whose signatures suffice needs no posting.
        let all = self.client.run(async |cluster| match Pending::fetch(&cluster).await {
            Err(_) if file.is_some() => Ok(Pending::none(cluster.client.chain())),
            fetched => fetched,
        })?;
        let proposal = match (file, id.unwrap_or(Digest::ZERO)) {
            (Some(file), _) => file,
            (None, id) => match all.unsigned_proposal(id) {
                Ok(proposal) => proposal,
                Err(failure) => return Ok(report_if_done(id, failure, &self.client)),
            },
        };
        let signers = self.signers(&proposal, &all)?;
        match &proposal.subject {
            Subject::Policy(change) => Ok(approve_policy(&proposal, change, &signers, &self.client)),
            Subject::Change(change) => {
                let outcome =
                    self.client.run(async |cluster| self.approve_change(&cluster, &proposal, change, all, &signers).await);
                Ok(Outcome::report(outcome, &self.client))
            }
            Subject::Succession(_) => Err(refusal(&ChangeError::NotReady)),
        }
    }

    /// Prints who has signed so far. Returns them with this operator, because an owner vouches with this very approval.
    fn signers(&self, proposal: &Proposal, all: &Pending) -> Result<Signers, Failure> {
        let names = home_names(&self.client.home).following(&all.chain);
        let posted = all.changes.get(&proposal.subject.digest()).map(|pending| operators_of(&pending.approvals));
        let mut operators: BTreeSet<ClientId> = posted.into_iter().flatten().collect();
        let is_valid = |approval: &&Approval| approval.is_for(&proposal.subject.digest());
        operators.extend(proposal.approvals.iter().filter(is_valid).map(|approval| approval.operator));
        if self.client.format == Format::Table {
            operators.iter().for_each(|operator| print_text(&names.annotate(&format!("Signed by {operator}."))));
        }
        operators.insert(ClientId(SigningKey::of_home(&self.client.home)?.public()));
        Ok(Signers { names, operators: operators.into_iter().collect() })
    }

    async fn approve_change(
        &self,
        cluster: &Cluster,
        proposal: &Proposal,
        change: &Change,
        mut all: Pending,
        signers: &Signers,
    ) -> Result<Outcome, Failure> {
        let known = cluster.current_chain().await?;
        if newest_change(&known, |made| made == change).is_some() {
            return Outcome::of_repeat(change.clone(), &known);
        }
        all.chain = proposal.chain(&known)?;
        Description::of(&proposal.subject, &all.chain)?;
        if !all.changes.contains_key(&change.digest()) && Liars::matter_to(&change.amendment) {
            all.liars = Liars::fetch(cluster).await;
        }
        let description = all.describe(&proposal.subject, signers);
        let description = description.with_owners_word(&proposal.subject, &signers.operators, all.chain.head(), &signers.names);
        Outcome::of_approval((cluster, &self.client), change.clone(), &proposal.approvals, &all.chain, description, self.force)
            .await
    }
}

impl Withdraw {
    pub fn run(self) -> ExitCode {
        let withdrawn = self.client.run(async |cluster| {
            let change = self.change(&cluster).await?;
            let digest = change.digest();
            let signatures = withdraw(&cluster, &self.client.home, change).await?;
            Ok((json!({ "ok": true, "digest": digest, "signatures": signatures }), ExitCode::Yes))
        });
        self.client.format.end(withdrawn, |_| print_text("Your approval is withdrawn. No copy of your signature counts."))
    }

    async fn change(&self, cluster: &Cluster) -> Result<PostedChange, Failure> {
        let own = cluster.client.id();
        let Some(id) = as_id(&self.proposal)? else {
            if !cluster.current_chain().await?.head().is_operator(own) {
                return Err(refusal(&ChangeError::NotAnOperator(own)));
            }
            return match Proposal::read(&self.proposal)?.subject {
                Subject::Change(change) => Ok(PostedChange::Configuration(change)),
                Subject::Policy(change) => Ok(PostedChange::Policy(change)),
                Subject::Succession(_) => {
                    Err(not_withdrawn("a lost cluster cannot record a withdrawal: do not adopt its successor"))
                }
            };
        };
        let all = Pending::fetch(cluster).await?;
        let pending = all.find(id)?;
        if !operators_of(&pending.approvals).contains(&own) {
            return Err(not_withdrawn("no approval from this home's key is posted: if you have signed a file, give that file"));
        }
        Ok(pending.change.clone())
    }
}

impl Export {
    pub fn run(self) -> ExitCode {
        let done = self.export().map(|()| (json!({ "ok": true, "proposal": self.file.to_string_lossy() }), ExitCode::Yes));
        self.client.format.end(done, |_| print_text(&format!("Wrote {}, for pbft proposal sign.", escape_path(&self.file))))
    }

    fn export(&self) -> Result<(), Failure> {
        let all = fetch(&self.client)?;
        let mut proposal = all.proposal(all.find(self.id)?);
        let names = home_names(&self.client.home);
        proposal.warnings = all.describe(&proposal.subject, &Signers { names, operators: Vec::new() }).warnings;
        proposal.create(&self.file)?;
        // An earlier copy keeps its own signatures.
        proposal.add_approvals(Proposal::read(&self.file)?.approvals);
        proposal.update(&self.file)
    }
}

/// The id that an argument gives, or `None` if it names a file. A whole id never names a file, which could hold another proposal.
pub fn as_id(argument: &Path) -> Result<Option<Digest>, Failure> {
    let text = argument.to_string_lossy();
    match parse_id(&text) {
        Ok(id) => Ok(Some(id)),
        Err(problem) if text.chars().all(|char| char.is_ascii_hexdigit()) && !argument.exists() => {
            Err(Failure::configuration(format!("{text} is not a file, and {problem}")))
        }
        Err(_) => Ok(None),
    }
}

/// An id cannot be shortened, because a faulty operator could find two proposals with the same first digits.
fn parse_id(text: &str) -> Result<Digest, &'static str> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text, &mut bytes).or(Err("a proposal's id has 64 hexadecimal digits: copy it from pbft proposal list"))?;
    Ok(Digest::from_bytes(bytes))
}
