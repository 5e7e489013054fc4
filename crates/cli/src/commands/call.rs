//! `pbft call`: sends one operation to a service other than the store.

use super::call_text::{CALL_REFUSED, answer_json};
use super::kv::{Position, RequestOptions, argument_bytes, input_failure, read_bytes_from_stdin};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_client::Answer;
use pbft_client::command::client_home::Cluster;
use pbft_kv::store_access::require_no_operator;
use pbft_message::call::FAILED;
use pbft_message::round::is_failure;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{Format, print_stderr, print_text};
use pbft_services::kv::is_store;
use pbft_text::{decode_text, escape};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{IsTerminal, stdin};
use std::path::Path;

/// The marks of UTF-8 and UTF-16, which Windows puts before text. They are no part of an operation.
const BYTE_ORDER_MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];

/// Send an operation to the cluster's service, and print its result.
///
/// The result is accepted once f + 1 replicas agree on it. If the service refuses the call, its reason goes to standard error, and
/// the exit code is 7. The key-value store takes no calls: use its own commands, which seal values where they must.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft call --home net/client-0 \"pay bob 5\"\
        \n  pbft call --read balance\
        \n  pbft call --receipt paid.receipt \"pay bob 5\"\
        \n  pbft call --json < order.json")]
pub struct Call {
    /// The operation, as one argument. If it is `-` or omitted, it is read from standard input, without a final line break.
    operation: Option<String>,
    /// The further words of an operation that was not quoted. They are parsed only to give a hint.
    #[arg(hide = true)]
    unquoted: Vec<String>,
    /// Only read, in one round trip if the replicas agree. An operation that could write is refused.
    #[arg(long)]
    read: bool,
    /// Decode OPERATION from base64.
    #[arg(long)]
    base64: bool,
    /// The same as -o json.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    options: RequestOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    /// `result`, `result_base64`, or `refused` and perhaps `failed`.
    #[serde(flatten)]
    fields: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Value>,
    /// A plain read has none.
    #[serde(flatten)]
    position: Option<Position>,
    #[serde(skip)]
    answer: Answer,
}

impl Call {
    pub fn run(self) -> ExitCode {
        let format = if self.json { Format::Json } else { self.options.client.format };
        let output = match self.call() {
            Ok(output) => output,
            Err(failure) => return format.fail(&failure),
        };
        let code = match &output.answer {
            Answer::Done(_) => ExitCode::Yes,
            Answer::Refused(reason) => {
                print_stderr(&refusal_line(reason));
                ExitCode::CallRefused
            }
        };
        format.end(Ok((output, code)), show)
    }

    fn call(&self) -> Result<Output, Failure> {
        let operation = self.operation()?;
        self.options.run(async |cluster, receipts| {
            require_calls(cluster)?;
            let (client, timestamp) = (&cluster.client, self.options.timestamp);
            if self.read && receipts.is_none() && timestamp.is_none() {
                let answer = client.call_read(operation).await;
                require_no_operator(client)?;
                return Ok(Output::new(answer.map_err(|error| cluster.failure(&error))?, None));
            }
            let operation =
                if self.read { client.as_read(&operation).await.map_err(|error| cluster.failure(&error))? } else { operation };
            let (result, position) = RequestOptions::send(cluster, receipts, operation, timestamp, self.read).await?;
            Ok(Output::new(result.into(), Some(position)))
        })
    }

    fn operation(&self) -> Result<Vec<u8>, Failure> {
        if !self.unquoted.is_empty() {
            let message = r#"OPERATION must be one argument: put it in quotes, as in pbft call "pay bob 5""#;
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        if let Some(text) = self.operation.as_deref().filter(|text| *text != "-") {
            return argument_bytes("OPERATION", text, self.base64);
        }
        let is_forgotten = self.operation.is_none() && stdin().is_terminal();
        let mut piped = if is_forgotten { Vec::new() } else { read_bytes_from_stdin(self.base64)? };
        if !self.base64 && BYTE_ORDER_MARKS.iter().any(|mark| piped.starts_with(mark)) {
            piped = decode_text(&piped).map_err(|error| input_failure(Path::new("-"), &error))?.into_bytes();
        }
        if !self.base64 && piped.pop_if(|last| *last == b'\n').is_some() {
            piped.pop_if(|last| *last == b'\r');
        }
        if piped.is_empty() {
            let message = r#"OPERATION is missing: give it as an argument or on standard input; "" is the empty operation"#;
            return Err(Failure::new(ExitCode::Usage, "Usage", message));
        }
        Ok(piped)
    }
}

/// A call to the store could carry a plain value for a sealed range, which the replicas would see even if they refused it.
fn require_calls(cluster: &Cluster) -> Result<(), Failure> {
    if is_store(&cluster.genesis) {
        let message = "this cluster replicates the key-value store, which takes no calls: use pbft put, pbft get or pbft txn";
        return Err(Failure::new(ExitCode::Configuration, "WrongService", message));
    }
    require_no_operator(&cluster.client)
}

impl Output {
    fn new(answer: Answer, position: Option<Position>) -> Self {
        let error = match &answer {
            Answer::Done(_) => None,
            Answer::Refused(reason) => Some(json!({ "code": CALL_REFUSED, "message": reason })),
        };
        Self { ok: error.is_none(), fields: answer_json(&answer), error, position, answer }
    }
}

fn refusal_line(reason: &str) -> String {
    match reason {
        FAILED => format!("pbft: failed: {reason}; the replicas have logged its exception as call_failed"),
        _ if is_failure(reason) => format!("pbft: failed: {reason}; pbft doctor shows what each replica reported"),
        _ => format!("pbft: refused: {}", escape(reason)),
    }
}

fn show(output: &Output) {
    let Answer::Done(result) = &output.answer else { return };
    match str::from_utf8(result) {
        Ok(text) => print_text(text),
        Err(_) => print_text(&format!("base64:{}", BASE64.encode(&**result))),
    }
}
