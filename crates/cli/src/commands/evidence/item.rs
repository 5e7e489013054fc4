//! One row of the evidence listings of `pbft evidence list` and `pbft audit`.

use pbft_admin::ceremony::{Names, with_name};
use pbft_admin::diagnosis::evidence::{Proof, describe_kind};
use pbft_crypto::PublicKey;
use pbft_message::EvidenceKind;
use pbft_os::command::output::{escape_path, print_table, print_text};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Number of leading digits of an id that the table shows.
const ID_DIGITS: usize = 16;

/// A proven offence and the file that holds its proof.
#[derive(Serialize)]
pub struct Item {
    id: String,
    /// The replica's id in `epoch`.
    accused: u32,
    accused_key: Option<PublicKey>,
    #[serde(skip_serializing_if = "Option::is_none")]
    organisation: Option<String>,
    epoch: u64,
    kind: EvidenceKind,
    view: u64,
    /// `None` if the offence does not concern a single sequence number.
    sequence: Option<u64>,
    /// `None` if the proof was not exported.
    file: Option<PathBuf>,
}

impl Item {
    pub fn new(proof: &Proof, names: &Names, file: Option<PathBuf>) -> Self {
        let evidence = &proof.evidence;
        let (accused, view, sequence) = evidence.accused();
        Self {
            id: evidence.id().to_string(),
            accused: accused.0,
            accused_key: proof.accused_key(),
            organisation: proof.organisation(names),
            epoch: proof.chain.epoch().0,
            kind: evidence.kind(),
            view: view.0,
            sequence: sequence.map(|sequence| sequence.0),
            file,
        }
    }
}

/// Prints a table of at most 100 columns, the meaning of each kind in it, and the directory of the files.
pub fn print_items(items: &[Item]) {
    let row = |item: &Item| {
        let sequence = item.sequence.map(|sequence| sequence.to_string()).unwrap_or_default();
        let id = item.id.chars().take(ID_DIGITS).collect();
        [
            id,
            with_name(item.accused, item.organisation.as_deref()),
            item.kind.name().to_owned(),
            item.epoch.to_string(),
            item.view.to_string(),
            sequence,
        ]
    };
    print_table(&["id", "replica", "offence", "epoch", "view", "sequence"], items.iter().map(row));
    for kind in items.iter().map(|item| item.kind).collect::<BTreeSet<_>>() {
        print_text(&format!("{}: {}", kind.name(), describe_kind(kind)));
    }
    if let Some(folder) = items.iter().find_map(|item| item.file.as_ref()?.parent()) {
        print_text(&format!("The proofs are saved, named by id, in\n{}", escape_path(folder)));
    }
}
