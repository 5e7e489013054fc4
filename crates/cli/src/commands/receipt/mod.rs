//! `pbft receipt`: verifies the receipts that the key-value commands write.

mod trust;
mod verify;

pub use trust::{Trust, TrustOptions};
pub use verify::{decode as decode_receipts, sealed_values_of};

use pbft_os::ExitCode;

/// Verify proofs that a request was executed.
#[derive(clap::Args)]
pub struct ReceiptCommand {
    #[command(subcommand)]
    command: ReceiptSubcommand,
}

#[derive(clap::Subcommand)]
enum ReceiptSubcommand {
    /// Verify a receipt offline, and say what it proves.
    ///
    /// It needs only the genesis. With a home, it also refuses a receipt that retired keys could have forged.
    /// Exit code 0 if every receipt in the file is valid, 1 if not.
    #[command(after_help = "Examples:\
            \n  pbft put --home net/client-0 colour blue --receipt colour.receipt\
            \n  pbft receipt verify colour.receipt --genesis net/genesis.toml\
            \n  pbft receipt verify mail.txt --genesis net/genesis.toml --min-epoch 2 -o json")]
    Verify(verify::Verify),
}

impl ReceiptCommand {
    pub fn run(self) -> ExitCode {
        let ReceiptSubcommand::Verify(command) = self.command;
        command.run()
    }
}
