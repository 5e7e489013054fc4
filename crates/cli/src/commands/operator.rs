//! `pbft operator`: proposes adding and removing operators (R22).

use crate::id_prefix::{ClientArgument, MIN_KEY_DIGITS, find_by_prefix};
use crate::membership::propose::ProposeOptions;
use crate::membership::threshold::kept_threshold;
use crate::public_keys::KeysFile;
use pbft_ceremony::{Role, parse_name};
use pbft_command::failure::Failure;
use pbft_message::{Amendment, ClientEntry, ClientId, Configuration};
use pbft_options::home_names;
use pbft_process::ExitCode;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Add and remove operators. `pbft member list` shows them.
///
/// Like any change, this needs the signatures of k current operators. To replace an operator's signing key, add the new one and
/// remove the old one.
#[derive(clap::Args)]
pub struct OperatorCommand {
    #[command(subcommand)]
    command: OperatorSubcommand,
}

#[derive(clap::Subcommand)]
enum OperatorSubcommand {
    /// Add an operator.
    #[command(after_help = "Example:\n  pbft operator add epsilon/epsilon.card --post --home alpha/operator")]
    Add {
        /// The operator's card, or its public keys as printed by `pbft keygen`; `-` is standard input.
        keys: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Remove an operator for good.
    #[command(after_help = "Example:\n  pbft operator remove SIGNING-KEY --post --home net/operator")]
    Remove {
        #[arg(help = format!(
            "The operator's signing key, a unique prefix of at least {MIN_KEY_DIGITS} digits, or its organisation's name"
        ))]
        signing_key: OperatorArgument,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(clap::Args)]
struct Options {
    /// The number of signatures that later changes need. By default, the same share of the operators must sign, rounded up.
    #[arg(long, value_name = "K")]
    threshold: Option<u32>,
    #[command(flatten)]
    propose: ProposeOptions,
}

#[derive(Clone)]
enum OperatorArgument {
    Key(ClientArgument),
    Organisation(String),
}

impl FromStr for OperatorArgument {
    type Err = String;

    /// A key takes precedence, so that no organisation can stand in for another's operator by its choice of name.
    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse::<ClientArgument>() {
            Ok(key) => Ok(Self::Key(key)),
            Err(problem) => parse_name(text).map(Self::Organisation).map_err(|_| format!("{problem}, or an organisation's name")),
        }
    }
}

impl OperatorCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            OperatorSubcommand::Add { keys, options } => options.propose.run(|current| {
                let added: ClientEntry = KeysFile::read(&keys, Role::Operator)?.keys.into();
                let operators = others_than(added.signing_key, current).saturating_add(1);
                let threshold = options.threshold.unwrap_or_else(|| kept_threshold(current, operators));
                Ok(Amendment::Operators { add: vec![added], remove: Vec::new(), threshold })
            }),
            OperatorSubcommand::Remove { signing_key, options } => options.propose.run(|current| {
                let operator = match &signing_key {
                    OperatorArgument::Key(key) => find(key, current)?,
                    OperatorArgument::Organisation(name) => of_organisation(name, current, &options.propose.client.home)?,
                };
                let threshold = options.threshold.unwrap_or_else(|| kept_threshold(current, others_than(operator, current)));
                Ok(Amendment::Operators { add: Vec::new(), remove: vec![operator], threshold })
            }),
        }
    }
}

/// The number of the other operators. It is the same before and after the change, so a repeated command is recognised.
fn others_than(operator: ClientId, current: &Configuration) -> usize {
    current.amended().operators.iter().filter(|entry| entry.signing_key != operator).count()
}

fn find(argument: &ClientArgument, current: &Configuration) -> Result<ClientId, Failure> {
    match argument {
        ClientArgument::Key(operator) => Ok(*operator),
        ClientArgument::Prefix(prefix) => {
            // Former operators count too, so that a repeated removal is recognised.
            let operators =
                current.history().flat_map(|configuration| &configuration.amended().operators).map(|entry| entry.signing_key);
            let message = format!("no operator's signing key begins with {prefix}: see pbft member list");
            find_by_prefix(operators, |key| *key, prefix)?.ok_or_else(|| Failure::new(ExitCode::Refused, "NotAnOperator", message))
        }
    }
}

/// The organisation's operator, or its last one if it has left, so that a repeated removal is recognised.
fn of_organisation(name: &str, current: &Configuration, home: &Path) -> Result<ClientId, Failure> {
    let names = home_names(home);
    for configuration in current.history() {
        let operators = configuration.amended().operators.iter().map(|entry| entry.signing_key);
        let own: Vec<ClientId> = operators.filter(|key| names.of_key(key.0).as_deref() == Some(name)).collect();
        match own.as_slice() {
            [] => {}
            [operator] => return Ok(*operator),
            _ => {
                return Err(Failure::new(
                    ExitCode::Usage,
                    "Ambiguous",
                    format!("{name} has several operators: give a signing key"),
                ));
            }
        }
    }
    let message = format!("this home knows no operator of {name}: give a name or a signing key from pbft member list");
    Err(Failure::new(ExitCode::Usage, "Usage", message))
}
