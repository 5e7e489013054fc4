//! Describes what a recovery may have lost, and what each source has contributed to that verdict.

use pbft_replica::{Doubt, Loss};
use pbft_text::escape;
use serde::Serialize;
use std::path::PathBuf;

/// One source of a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Source {
    /// The path as it was given.
    pub path: PathBuf,
    #[serde(skip)]
    pub(super) has_journal: bool,
    /// Whether its journal counts toward `journals`. A backup never does.
    pub counted: bool,
    /// The reason why its journal does not count.
    pub reason: Option<String>,
    /// The damage that was found in it, such as a missing file.
    pub damage: Option<String>,
}

impl Source {
    pub(super) fn judge(&mut self, doubt: Option<Doubt>) {
        (self.counted, self.reason) = (doubt.is_none(), doubt.map(|doubt| doubt.to_string()));
    }
}

/// The lines that tell an operator what may be lost, and which of the `sources` do not count.
pub fn describe_loss(loss: &Loss, sources: &[Source]) -> Vec<String> {
    let Loss { recovered, prepared_only, highest_seen, .. } = *loss;
    let mut lines = Vec::new();
    if prepared_only > 0 {
        lines.push(format!("The last {prepared_only} batches include some whose clients may never have got an answer."));
    }
    if highest_seen > recovered {
        lines.push(format!(
            "LOST: the cluster reached at least sequence number {highest_seen}, but no source has the batch after {recovered}."
        ));
    }
    lines.push(verdict(loss));
    let uncounted =
        |source: &Source| Some(format!("{} does not count: {}.", escape(&source.path.to_string_lossy()), source.reason.as_ref()?));
    lines.extend(sources.iter().filter_map(uncounted));
    lines
}

fn verdict(loss: &Loss) -> String {
    let Loss { journals, journals_needed, .. } = *loss;
    if loss.is_complete() {
        format!(
            "No acknowledged write is lost, provided that at least {journals_needed} of the {journals} counted journals are from \
             honest replicas and hold all that those wrote. A liar's journal or an old copy can look complete."
        )
    } else if loss.ends_epoch {
        "MAY BE LOST: a change took effect at that point, and no source holds anything of the epoch after it.".to_owned()
    } else if journals < journals_needed {
        format!(
            "MAY BE LOST: any write acknowledged after that. Ruling this out takes the complete journals of {journals_needed} voting \
             replicas, and the sources hold {journals}."
        )
    } else {
        "Any write acknowledged after that is lost too.".to_owned()
    }
}
