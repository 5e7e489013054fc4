//! One row of the evidence listings of `pbft evidence list` and `pbft audit`.

use super::describe;
use crate::output::print_table;
use pbft_message::Evidence;
use serde::Serialize;
use std::path::PathBuf;

/// A proven offence and the file that holds its proof.
#[derive(Serialize)]
pub struct Item {
    id: String,
    accused: u32,
    kind: &'static str,
    view: u64,
    /// `None` if the offence does not concern a single sequence number.
    sequence: Option<u64>,
    /// `None` if the proof was not exported.
    file: Option<PathBuf>,
    #[serde(skip)]
    description: String,
}

impl Item {
    pub fn new(evidence: &Evidence, file: Option<PathBuf>) -> Self {
        let (accused, view, sequence) = evidence.accused();
        Self {
            id: evidence.id().to_string(),
            accused: accused.0,
            kind: evidence.kind().name(),
            view: view.0,
            sequence: sequence.map(|sequence| sequence.0),
            file,
            description: describe(evidence),
        }
    }
}

pub fn print_items(items: &[Item]) {
    let file = |item: &Item| item.file.as_ref().map_or_else(String::new, |file| file.display().to_string());
    print_table(&["offence", "file"], items.iter().map(|item| [item.description.clone(), file(item)]));
}
