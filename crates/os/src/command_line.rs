//! Parses the command lines of all programs: common options may precede the subcommand, and errors are safe to print.

use clap::error::{ContextKind, ContextValue};
use clap::{Command, Parser};
use pbft_text::{escape, escape_lines};
use std::ffi::OsString;

/// The options that may precede the subcommand. Each takes a value.
const COMMON_OPTIONS: [&str; 4] = ["--home", "--format", "-o", "--timeout"];

/// Parses the arguments of this process.
pub fn parse_command_line<P: Parser>() -> Result<P, clap::Error> {
    // `Parser::try_parse_from` would build the tree of commands a second time, which a short command notices.
    let mut command = P::command();
    let arguments = move_common_options(&command, std::env::args_os());
    let mut matches = command.try_get_matches_from_mut(arguments).map_err(escape_error)?;
    P::from_arg_matches_mut(&mut matches).map_err(|error| escape_error(error.format(&mut command)))
}

/// Moves common options behind the innermost subcommand. Clap's global options would not do: they cannot be required, and every
/// subcommand would have to accept them with one meaning.
fn move_common_options(mut command: &Command, mut arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut moved: Vec<OsString> = arguments.next().into_iter().collect();
    let mut options = Vec::new();
    let mut other = None;
    while command.has_subcommands()
        && let Some(argument) = arguments.next()
    {
        let text = argument.to_string_lossy().into_owned();
        let name = text.split_once('=').map_or(&*text, |(name, _)| name);
        if COMMON_OPTIONS.contains(&&*text) {
            options.push(argument);
            options.extend(arguments.next());
        } else if COMMON_OPTIONS.contains(&name) || text.starts_with("-o") {
            options.push(argument);
        } else if let Some(subcommand) = command.find_subcommand(&text) {
            moved.push(argument);
            command = subcommand;
        } else {
            other = Some(argument);
            break;
        }
    }
    // Without a required subcommand, the options would only hide clap's help or its error.
    if !command.is_subcommand_required_set() {
        moved.extend(options);
    }
    moved.extend(other);
    moved.extend(arguments);
    moved
}

/// Escapes the arguments that an error quotes. Such an error loses its colours, which look the same as the arguments' escapes.
fn escape_error(mut error: clap::Error) -> clap::Error {
    let escaped = |(kind, value): (ContextKind, &ContextValue)| match value {
        ContextValue::String(text) if escape(text) != *text => Some((kind, ContextValue::String(escape(text)))),
        _ => None,
    };
    let changes: Vec<_> = error.context().filter_map(escaped).collect();
    if changes.is_empty() {
        return error;
    }
    for (kind, value) in changes {
        error.insert(kind, value);
    }
    error.remove(ContextKind::Suggested); // repeats the argument
    let message = escape_lines(&error.to_string());
    clap::Error::raw(error.kind(), message.trim_start_matches("error: "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Arg;

    fn moved(line: &str) -> String {
        let group = Command::new("evidence").subcommand_required(true).subcommand(Command::new("list"));
        let optional = Command::new("devnet").subcommand(Command::new("lie"));
        let command = Command::new("pbft").subcommand_required(true).subcommands([Command::new("put"), group, optional]);
        move_common_options(&command, line.split(' ').map(OsString::from)).join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn common_options_move_behind_the_subcommand() {
        assert_eq!(moved("pbft --home put -o json put k -- -o"), "pbft put --home put -o json k -- -o");
        assert_eq!(moved("pbft --home=h evidence -ojson list --timeout 1s"), "pbft evidence list --home=h -ojson --timeout 1s");
        assert_eq!(moved("pbft --home h help put"), "pbft help put");
        assert_eq!(moved("pbft --home h --limit 1 put"), "pbft --limit 1 put");
        assert_eq!(moved("pbft --home"), "pbft");
        assert_eq!(moved("pbft --home h devnet --replicas 7"), "pbft devnet --home h --replicas 7");
        assert_eq!(moved("pbft devnet --home h lie 0"), "pbft devnet lie --home h 0");
    }

    #[test]
    fn an_error_shows_the_arguments_escaped() {
        for line in [["pbftd", "check", "--http=\u{1b}[2J\n\u{202e}"], ["pbftd", "check", "--\u{1b}[2J\n\u{202e}"]] {
            let http = Arg::new("http").long("http").value_parser(clap::value_parser!(std::net::SocketAddr));
            let command = Command::new("pbftd").subcommand(Command::new("check").arg(http));
            let error = escape_error(command.try_get_matches_from(line).unwrap_err());
            let message = error.render().ansi().to_string();
            assert!(message.contains(r"\u{1b}[2J\n\u{202e}") && !message.contains("\u{1b}[2J") && !message.contains('\u{202e}'));
        }
    }
}
