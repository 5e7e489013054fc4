//! Prints the result of a command that proposes, approves or submits a change.

use pbft_admin::changes::{Description, Outcome, Posted, Removals, Stage, State, Version};
use pbft_client::command::client_home::ClientOptions;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{escape_path, is_output_lost, print_text, print_warning};
use serde::Serialize;
use std::path::Path;

#[derive(Serialize)]
struct Document<'a> {
    ok: bool,
    /// Whether the change has taken effect.
    applied: bool,
    /// Whether an earlier command made the change.
    already_done: bool,
    #[serde(flatten)]
    version: Version,
    /// The file that was written, if the change still needs signatures.
    proposal: Option<&'a Path>,
    #[serde(flatten)]
    posted: Option<Posted>,
    signatures_required: u32,
    #[serde(flatten)]
    description: &'a Description,
}

/// Prints a command's result and returns its exit code.
pub fn report(outcome: Result<Outcome, Failure>, options: &ClientOptions) -> ExitCode {
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(failure) => return options.format.fail(&failure),
    };
    let document = Document {
        ok: true,
        applied: matches!(outcome.state, State::Applied | State::AlreadyDone),
        already_done: outcome.state == State::AlreadyDone,
        version: outcome.version,
        proposal: if let State::Written(file) = &outcome.state { Some(file) } else { None },
        posted: if let State::Posted(posted) = outcome.state { Some(posted) } else { None },
        signatures_required: outcome.signatures_required,
        description: &outcome.description,
    };
    let code = options.format.end(Ok((document, ExitCode::Yes)), |_| {
        print_description(&outcome.description);
        print_text(&conclusion(&outcome));
    });
    // This comes last, so that the repeat of a command that was killed still counts as one.
    if let Some(change) = outcome.made.filter(|_| !is_output_lost()) {
        Removals::in_home(&options.home).record(&change, Stage::Reported);
    }
    code
}

pub fn print_description(description: &Description) {
    description.effects.iter().for_each(|line| print_text(line));
    description.warnings.iter().for_each(|warning| print_warning(warning));
}

fn conclusion(outcome: &Outcome) -> String {
    let required = outcome.signatures_required;
    match (&outcome.state, outcome.version) {
        (State::Applied, Version::Epoch(epoch)) => format!("Done: the cluster is in epoch {epoch}."),
        (State::Applied, Version::Revision(revision)) => format!("Done: the policy is at revision {revision}."),
        (State::Applied | State::AlreadyDone, Version::ClientRevision(_)) => "Done: the clients have changed.".to_owned(),
        (State::AlreadyDone, Version::Epoch(epoch)) => {
            format!("Already done: this change started epoch {epoch}. Nothing more was changed.")
        }
        (State::AlreadyDone, Version::Revision(revision)) => {
            format!("Already done: this change made revision {revision}. Nothing more was changed.")
        }
        (State::Posted(Posted { digest, signatures }), _) => format!(
            "Posted, with {signatures} of the {required} required approvals; nothing has changed yet. The other operators \
             see it in pbft proposal list, and run\n  pbft proposal approve {digest} --home OPERATOR"
        ),
        (State::Written(file), _) => {
            let file = escape_path(file);
            format!(
                "Wrote {file}; nothing has changed yet. It needs {required} of the operators. To approve it and post it for the \
                 others, run\n  pbft proposal approve {file} --home OPERATOR\nWith offline keys, each operator runs pbft proposal sign \
                 {file}, and then anyone runs pbft proposal submit {file}."
            )
        }
    }
}
