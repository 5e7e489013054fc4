//! `pbft operator`: proposes adding and removing operators (R22).

use crate::id_prefix::{ClientArgument, find_by_prefix};
use crate::membership::propose::ProposeOptions;
use crate::public_keys::KeysFile;
use pbft_message::{Amendment, ClientId, Configuration};
use pbft_node::ExitCode;
use pbft_toolkit::ceremony::Role;
use pbft_toolkit::failure::Failure;
use std::path::PathBuf;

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
    #[command(after_help = "Example:\n  pbft keygen --output new > new.toml\n  pbft operator add new.toml --home net/operator")]
    Add {
        /// The operator's card, or its public keys as printed by `pbft keygen`; `-` is standard input.
        keys: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Remove an operator for good.
    #[command(after_help = "Example:\n  pbft operator remove SIGNING-KEY --home net/operator")]
    Remove {
        /// The operator's signing key, or a unique prefix of at least 8 digits.
        signing_key: ClientArgument,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(clap::Args)]
struct Options {
    /// The number of signatures that later changes need. By default it stays as it is.
    #[arg(long, value_name = "K")]
    threshold: Option<u32>,
    #[command(flatten)]
    propose: ProposeOptions,
}

impl OperatorCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            OperatorSubcommand::Add { keys, options } => options.propose.run(|current| {
                let threshold = options.threshold.unwrap_or(current.threshold());
                Ok(Amendment::Operators {
                    add: vec![KeysFile::read(&keys, Role::Operator)?.keys.into()],
                    remove: Vec::new(),
                    threshold,
                })
            }),
            OperatorSubcommand::Remove { signing_key, options } => options.propose.run(|current| {
                let threshold = options.threshold.unwrap_or(current.threshold());
                Ok(Amendment::Operators { add: Vec::new(), remove: vec![find(&signing_key, current)?], threshold })
            }),
        }
    }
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
