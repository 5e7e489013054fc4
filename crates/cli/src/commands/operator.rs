//! `pbft operator`: proposes adding and removing operators (R22).

use crate::propose::ProposeOptions;
use crate::public_keys::KeysFile;
use pbft_admin::ceremony::{Role, parse_name};
use pbft_admin::changes::{
    ClientArgument, Intent, MIN_KEY_DIGITS, find_operator, operator_addition, operator_of, operator_removal,
};
use pbft_os::ExitCode;
use std::path::PathBuf;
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
                let added = KeysFile::read(&keys, Role::Operator)?.keys.into();
                Ok(operator_addition(added, options.threshold, current))
            }),
            OperatorSubcommand::Remove { signing_key, options } => options.propose.run_with_chain(|chain, session| {
                let operator = match &signing_key {
                    OperatorArgument::Key(key) => find_operator(key, chain.head())?,
                    OperatorArgument::Organisation(name) => operator_of(name, chain.head(), &session.names)?,
                };
                Ok(Intent::of(operator_removal(operator, options.threshold, chain.head()), chain))
            }),
        }
    }
}
