//! `pbft genesis add` and `finalise`: build a genesis step by step from the participants' public keys.

use super::output::{Output, print};
use crate::public_keys::KeysFile;
use pbft_admin::ceremony::Role;
use pbft_admin::ceremony::draft::{DraftError, Finalisation, Finalised, add_member};
use pbft_admin::options::{ServiceArguments, role_parser};
use pbft_message::Genesis;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::input_name;
use pbft_os::command::output::{FormatOption, escape_path, print_text, print_warning};
use serde::Serialize;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Add {
    /// The draft genesis. It is created if it does not exist.
    draft: PathBuf,
    /// The role of the keys' owner.
    #[arg(value_parser = role_parser(), value_name = "MEMBER")]
    who: Role,
    /// File with the public keys, as printed by `pbft keygen` or `pbft key show`; `-` is standard input.
    keys: PathBuf,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(clap::Args)]
pub struct Finalise {
    /// The draft genesis.
    draft: PathBuf,
    /// The genesis file to create. It must not exist.
    genesis: PathBuf,
    /// Give clients no rights until the operators have signed accounts for them; see `pbft account`.
    #[arg(long)]
    accounts: bool,
    /// Found a cluster without accounts, in which every client may read and erase every key, and any one operator may suspend a client.
    #[arg(long, conflicts_with = "accounts")]
    open: bool,
    #[command(flatten)]
    service_options: ServiceArguments,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Added {
    ok: bool,
    /// Index of the new entry in its list. For a replica, this is its id.
    number: usize,
}

impl Add {
    pub fn run(self) -> ExitCode {
        let added = self.add().map(|number| (Added { ok: true, number }, ExitCode::Yes));
        self.output.format.end(added, |added| {
            print_text(&format!("added {} {} to {}", self.who, added.number, escape_path(&self.draft)));
        })
    }

    fn add(&self) -> Result<usize, Failure> {
        let keys = KeysFile::read(&self.keys, self.who)?.keys;
        add_member(&self.draft, self.who, keys).map_err(|error| match error {
            DraftError::Keys(problem) => Failure::configuration(format!("{}: {problem}", input_name(&self.keys))),
            error => error.into(),
        })
    }
}

impl Finalise {
    pub fn run(self) -> ExitCode {
        let made = self.finalise().map(|genesis| (Output::from(&genesis), ExitCode::Yes));
        self.output.format.end(made, |output| {
            print(output);
            print_text(
                "\nSend this file to every participant. Before the first start, each should confirm the cluster id and its own \
                 fingerprints over a separate channel, such as a phone call.",
            );
        })
    }

    fn finalise(&self) -> Result<Genesis, Failure> {
        let choices = Finalisation { accounts: self.accounts, open: self.open, service_options: self.service_options.into() };
        let services = Vec::from_iter(pbft_node::built_in::names());
        let Finalised { genesis, former_id, warnings } = choices.finalise(&self.draft, &self.genesis, &services)?;
        if let Some(former_id) = former_id {
            print_warning(&format!(
                "{} is not marked as a draft, and is a valid genesis of cluster {former_id}. The new file founds another cluster: \
                 if that one exists, keep using its own genesis",
                self.draft.display()
            ));
        }
        for warning in warnings {
            print_warning(&format!("{}: {warning}", self.draft.display()));
        }
        Ok(genesis)
    }
}
