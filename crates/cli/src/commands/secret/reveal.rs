//! `pbft secret reveal`: prints the key of one sealed value in a receipt.

use super::home::{HomeOptions, held_secret};
use crate::commands::kv::{RECEIPT_LIMIT, argument_bytes, quote, seal_failure};
use crate::commands::receipt::{TrustOptions, decode_receipts, sealed_values_of};
use pbft_kv::SealError;
use pbft_message::Blob;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{print_stderr, print_text};
use pbft_services::kv::{SealedFormat, SecretId};
use serde::Serialize;
use std::path::PathBuf;

/// Print the key that decrypts one sealed value in a receipt, and no other value.
///
/// Give it and the receipt to an arbiter, who checks both with `pbft receipt verify --value-key`. The receipt must be valid.
#[derive(clap::Args)]
#[command(after_help = "Example:\
        \n  pbft get deals/7 --receipt deal.receipt --home alpha/client\
        \n  pbft secret reveal deal.receipt deals/7 --home alpha/client")]
pub struct Reveal {
    /// A file written by `--receipt`; `-` reads standard input.
    receipt: PathBuf,
    /// The key whose value is to be revealed.
    key: String,
    /// Decode KEY from base64.
    #[arg(long)]
    key_base64: bool,
    /// Also reveal the key of a value in format 1, which store version 5 requires. Whoever has that key and may write KEY can then
    /// store other values that the holders accept.
    #[arg(long)]
    allow_forgery: bool,
    #[command(flatten)]
    trust: TrustOptions,
    #[command(flatten)]
    options: HomeOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    value_key: String,
}

impl Reveal {
    pub fn run(self) -> ExitCode {
        self.options.output.format.end(self.reveal().map(|output| (output, ExitCode::Yes)), |output| {
            print_text(&output.value_key);
            print_stderr("Whoever has this key can read that one value, in the receipt and at any replica.");
        })
    }

    fn reveal(&self) -> Result<Output, Failure> {
        let key = Blob::from(argument_bytes("KEY", &self.key, self.key_base64)?);
        let sealed = self.find_value(&key)?;
        let damaged = || seal_failure(&SealError::Damaged { key: key.clone() });
        let secret = held_secret(&self.options.home, SecretId::of_value(&sealed).ok_or_else(damaged)?)?;
        let value_key = secret.value_key_allowing_forgery(&key, &sealed).ok_or_else(damaged)?;
        if SealedFormat::of_value(&sealed) == Some(SealedFormat::V1) && !self.allow_forgery {
            return Err(forgeable(&key));
        }
        Ok(Output { ok: true, value_key: value_key.to_string() })
    }

    fn find_value(&self, key: &Blob) -> Result<Blob, Failure> {
        let invalid = |problem: String| Failure::new(ExitCode::No, "Invalid", format!("{}: {problem}", input_name(&self.receipt)));
        let bytes = read_input(&self.receipt, RECEIPT_LIMIT).map_err(|error| invalid(error.to_string()))?;
        let receipts = decode_receipts(&bytes).map_err(|error| invalid(error.to_string()))?;
        self.trust.read(Some(&self.options.home))?.verify_all(receipts.clone()).map_err(invalid)?;
        let mut values = sealed_values_of(&receipts).into_iter().filter(|(found, _)| found == key).map(|(_, value)| value);
        match (values.next(), values.next()) {
            (Some(value), None) => Ok(value),
            (None, _) => Err(invalid(format!("it holds no sealed value of {}", quote(key)))),
            _ => Err(invalid(format!("it holds several values of {}: get a receipt for one with pbft get --rev", quote(key)))),
        }
    }
}

fn forgeable(key: &[u8]) -> Failure {
    let message = format!(
        "the value of {} is sealed in format 1, so its key would also let the arbiter forge it. Under store version 6, run pbft secret \
         reseal and get a new receipt; or give --allow-forgery",
        quote(key)
    );
    Failure::new(ExitCode::Refused, "ForgeableValue", message)
}
