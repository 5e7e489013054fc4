//! `pbft receipt verify`: checks a receipt file offline against a genesis.

use super::trust::{Trust, TrustOptions};
use crate::commands::call_text;
use crate::commands::kv::RECEIPT_LIMIT;
use crate::commands::kv::{KeyJson, ValueJson, command_result_json, describe, quote, result_json};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_admin::diagnosis::evidence::file::is_evidence;
use pbft_crypto::Digest;
use pbft_kv::{ValueKey, sealed_values};
use pbft_message::call::refusal_text;
use pbft_message::{Blob, ClientId, InvalidReceipt, Receipt, Verified};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::input::{input_name, read_input};
use pbft_os::command::output::{FormatOption, by_ok, print_text};
use pbft_services::kv::Invocation;
use pbft_text::{ReadError, decode_text, escape};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Verify {
    /// A file written by `--receipt`, or any text that quotes it; `-` reads standard input.
    file: PathBuf,
    /// A home of the cluster, or any directory that contains its genesis.toml.
    #[arg(long, env = "PBFT_HOME", value_name = "DIR")]
    home: Option<PathBuf>,
    #[command(flatten)]
    trust: TrustOptions,
    /// Decrypt the one sealed value for which a holder has revealed this key with `pbft secret reveal`.
    #[arg(long, value_name = "DIGITS")]
    value_key: Option<String>,
    #[command(flatten)]
    output: FormatOption,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    /// The reason for a refusal.
    reason: Option<String>,
    /// Empty unless all are valid.
    receipts: Vec<Proven>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revealed: Option<Revealed>,
}

/// A sealed value of a valid receipt, decrypted.
#[derive(Serialize)]
struct Revealed {
    #[serde(flatten)]
    key: KeyJson,
    #[serde(flatten)]
    value: ValueJson,
    #[serde(skip)]
    text: String,
}

/// The facts that a valid receipt proves.
#[derive(Serialize)]
struct Proven {
    cluster_id: Digest,
    epoch: u64,
    client: ClientId,
    timestamp: u64,
    sequence: u64,
    signers: Vec<u32>,
    operations: Vec<ProvenOperation>,
}

#[derive(Serialize)]
struct ProvenOperation {
    request: String,
    request_base64: String,
    outcome: String,
    result: Value,
}

impl Verify {
    pub fn run(self) -> ExitCode {
        self.output.format.end(self.verify().map(|output| by_ok(output.ok, output)), show)
    }

    fn verify(&self) -> Result<Output, Failure> {
        let trust = self.trust.read(self.home.as_deref())?;
        let value_key = self.value_key.as_deref().map(str::parse::<ValueKey>).transpose();
        let value_key = value_key.map_err(|problem| Failure::new(ExitCode::Usage, "Usage", problem))?;
        let receipts = match read_input(&self.file, RECEIPT_LIMIT) {
            Ok(bytes) => decode(&bytes),
            Err(ReadError::Io(error)) => return Err(Failure::io(format!("cannot read {}: {error}", input_name(&self.file)))),
            Err(error) => Err(InvalidReceipt::Malformed(error.to_string())),
        };
        let check = |receipts: Vec<Receipt>| {
            let revealed = value_key.map(|value_key| reveal(&receipts, &value_key));
            let receipts = trust.verify_all(receipts)?.iter().map(|receipt| Proven::new(receipt, &trust)).collect();
            Ok(Output { ok: true, reason: None, receipts, revealed: revealed.transpose()? })
        };
        let checked = receipts.map_err(|error| error.to_string()).and_then(check);
        Ok(checked.unwrap_or_else(|reason| Output { ok: false, reason: Some(reason), receipts: Vec::new(), revealed: None }))
    }
}

fn reveal(receipts: &[Receipt], value_key: &ValueKey) -> Result<Revealed, String> {
    let opened = sealed_values_of(receipts).into_iter().find_map(|(key, sealed)| Some((value_key.open(&key, &sealed)?, key)));
    let (value, key) = opened.ok_or("the receipt is valid, but the value's key opens none of its sealed values")?;
    Ok(Revealed { key: (&*key).into(), value: (&*value).into(), text: format!("{} = {}", quote(&key), quote(&value)) })
}

/// The keys and sealed values in some receipts, each once.
pub fn sealed_values_of(receipts: &[Receipt]) -> BTreeSet<(Blob, Blob)> {
    let pairs = receipts.iter().flat_map(|receipt| receipt.request.operations.each().zip(receipt.results.each()));
    pairs.flat_map(|(request, result)| sealed_values(request, result)).collect()
}

pub fn decode(bytes: &[u8]) -> Result<Vec<Receipt>, InvalidReceipt> {
    let text = decode_text(bytes).map_err(|error| InvalidReceipt::Malformed(error.to_string()));
    text.and_then(|text| Receipt::all_from_text(&text)).map_err(|error| match is_evidence(bytes) {
        true => InvalidReceipt::Malformed("it is evidence, so use `pbft evidence verify`".to_owned()),
        false => error,
    })
}

impl Proven {
    fn new(receipt: &Verified<Receipt>, trust: &Trust) -> Self {
        let is_program = trust.known().head().genesis().service.program;
        let operation = |(operation, result): (&[u8], &[u8])| {
            // A program's cluster answers the store's reads too.
            let is_store =
                trust.is_store() || (is_program && Invocation::decode(operation).is_some() && refusal_text(result).is_none());
            let (request, outcome) = if !is_store && (is_program || refusal_text(result).is_some()) {
                (call_text::operation_text(operation), call_text::result_text(result))
            } else {
                describe(operation, result, is_store)
            };
            let result = match Invocation::decode(operation) {
                _ if !is_store => call_text::result_json(result),
                Some(_) => command_result_json(result),
                None => result_json(result),
            };
            ProvenOperation { request, request_base64: BASE64.encode(operation), outcome, result }
        };
        Self {
            cluster_id: receipt.cluster,
            epoch: receipt.epoch.0,
            client: receipt.request.client,
            timestamp: receipt.request.timestamp.0,
            sequence: receipt.sequence.0,
            signers: receipt.signatures.iter().map(|(replica, _)| replica.0).collect(),
            operations: receipt.request.operations.each().zip(receipt.results.each()).map(operation).collect(),
        }
    }
}

fn show(output: &Output) {
    if let Some(reason) = &output.reason {
        print_text(&format!("INVALID: {}", escape(reason)));
    }
    for Proven { cluster_id, epoch, client, timestamp, sequence, signers, operations } in &output.receipts {
        print_text(&format!("valid: cluster {} executed this request at sequence number {sequence}", cluster_id.short()));
        print_text(&format!("  client:  {client}, timestamp {timestamp}"));
        for ProvenOperation { request, outcome, .. } in operations {
            print_text(&format!("  request: {request}\n  result:  {outcome}"));
        }
        let signers: Vec<String> = signers.iter().map(u32::to_string).collect();
        print_text(&format!("  signed:  by replicas {} in epoch {epoch}", signers.join(", ")));
    }
    if let Some(revealed) = &output.revealed {
        print_text(&format!("revealed: {}", revealed.text));
    }
}
