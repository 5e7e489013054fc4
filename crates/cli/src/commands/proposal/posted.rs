//! The commands for the proposals that the cluster carries (R36).

use super::shown::Shown;
use crate::outcome::report;
use crate::session::with_session;
use pbft_admin::ceremony::Names;
use pbft_admin::changes::{Outcome, Pending, Posted, Proposal, Signers};
use pbft_admin::options::home_names;
use pbft_client::command::client_home::ClientOptions;
use pbft_crypto::Digest;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, escape_path, print_text};
use serde::Serialize;
use serde_json::json;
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

fn fetch(options: &ClientOptions) -> Result<Pending, Failure> {
    with_session(options, Names::default(), Pending::fetch)
}

pub fn list(options: &ClientOptions) -> ExitCode {
    let names = home_names(&options.home);
    let proposals =
        fetch(options).and_then(|all| all.ids().map(|id| Ok(Shown::new(all.review(id, &names)?, names.clone()))).collect());
    options.format.end(proposals.map(|proposals| (Listed { ok: true, proposals }, ExitCode::Yes)), |listed| {
        if listed.proposals.is_empty() {
            print_text("No proposal is pending.");
        }
        listed.proposals.iter().for_each(Shown::print);
    })
}

pub fn show(id: Digest, options: &ClientOptions) -> Result<Shown, Failure> {
    let all = fetch(options)?;
    let names = home_names(&options.home);
    Ok(Shown::new(all.review(id, &names)?, names))
}

impl Approve {
    pub fn run(self) -> ExitCode {
        report(self.approve(), &self.client)
    }

    fn approve(&self) -> Result<Outcome, Failure> {
        let print_signers = |signers: &Signers| {
            if self.client.format == Format::Table {
                for operator in &signers.operators {
                    print_text(&signers.names.annotate(&format!("Signed by {operator}.")));
                }
            }
        };
        let names = home_names(&self.client.home);
        if let Some(id) = as_id(&self.proposal)? {
            return with_session(&self.client, names, async |session| session.approve_posted(id, self.force, print_signers).await);
        }
        let proposal = Proposal::read_to_sign(&self.proposal)?;
        with_session(&self.client, names, async |session| session.approve(&proposal, self.force, print_signers).await)
    }
}

impl Withdraw {
    pub fn run(self) -> ExitCode {
        let document = |Posted { digest, signatures }| json!({ "ok": true, "digest": digest, "signatures": signatures });
        let withdrawn = self.withdraw().map(|left| (document(left), ExitCode::Yes));
        self.client.format.end(withdrawn, |_| print_text("Your approval is withdrawn. No copy of your signature counts."))
    }

    fn withdraw(&self) -> Result<Posted, Failure> {
        let id = as_id(&self.proposal)?;
        with_session(&self.client, Names::default(), async |session| match id {
            Some(id) => session.withdraw_posted(id).await,
            None => session.withdraw_file(&self.proposal).await,
        })
    }
}

impl Export {
    pub fn run(self) -> ExitCode {
        let done = self.export().map(|()| (json!({ "ok": true, "proposal": self.file.to_string_lossy() }), ExitCode::Yes));
        self.client.format.end(done, |_| print_text(&format!("Wrote {}, for pbft proposal sign.", escape_path(&self.file))))
    }

    fn export(&self) -> Result<(), Failure> {
        Ok(fetch(&self.client)?.export(self.id, &self.file, &home_names(&self.client.home))?)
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
