//! `pbft secret`: creates, shares and uses the secrets of sealed ranges (R38).

mod home;
mod lift;
mod list;
mod reseal;
mod reveal;
mod share;

use super::kv::seal_failure;
use home::{HomeOptions, check_client_home};
use pbft_client::command::client_home::ClientOptions;
use pbft_kv::Secret;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{escape_path, print_stderr, print_text};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Keep the values of a range from whoever runs a replica.
///
/// Clients encrypt the values of a sealed range with a secret that only they hold. One organisation creates the secret and shares it,
/// and the operators then run `pbft account seal`. If every copy of a secret is lost, so are its values.
#[derive(clap::Args)]
pub struct SecretCommand {
    #[command(subcommand)]
    command: SecretSubcommand,
}

#[derive(clap::Subcommand)]
enum SecretSubcommand {
    /// Create a secret in a client's home, and print its ID.
    #[command(after_help = "Example:\n  pbft secret create --home alpha/client")]
    Create(HomeOptions),
    Share(share::Share),
    Accept(share::Accept),
    /// List the sealed ranges, and the secrets that this home holds.
    #[command(after_help = "Example:\n  pbft secret list --home alpha/client")]
    List(ClientOptions),
    Reseal(reseal::Reseal),
    Reveal(reveal::Reveal),
    Lift(lift::Lift),
}

#[derive(Serialize)]
struct Created {
    ok: bool,
    secret: String,
    file: PathBuf,
}

impl SecretCommand {
    pub fn run(self) -> ExitCode {
        match self.command {
            SecretSubcommand::Create(HomeOptions { home, output }) => {
                output.format.end(create(&home).map(|created| (created, ExitCode::Yes)), show_created)
            }
            SecretSubcommand::Share(share) => share.run(),
            SecretSubcommand::Accept(accept) => accept.run(),
            SecretSubcommand::List(options) => list::run(&options),
            SecretSubcommand::Reseal(reseal) => reseal.run(),
            SecretSubcommand::Reveal(reveal) => reveal.run(),
            SecretSubcommand::Lift(lift) => lift.run(),
        }
    }
}

fn create(home: &Path) -> Result<Created, Failure> {
    check_client_home(home)?;
    let secret = Secret::generate().map_err(|error| seal_failure(&error))?;
    let file = secret.save(home).map_err(Failure::io)?;
    Ok(Created { ok: true, secret: secret.id().to_string(), file })
}

fn show_created(created: &Created) {
    print_text(&created.secret);
    print_stderr(&format!(
        "The secret is in {}. Keep it private, and back it up: its values are lost with it.",
        escape_path(&created.file)
    ));
    print_stderr("Share it with `pbft secret share`, and then have the operators run `pbft account seal`.");
}
