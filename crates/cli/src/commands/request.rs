//! `pbft request status`: looks up the outcome of an earlier request.

use super::{call_text, client, kv};
use pbft_admin::changes::{ClientArgument, MIN_KEY_DIGITS, find_by_prefix};
use pbft_client::command::client_home::{ClientOptions, Cluster};
use pbft_crypto::Digest;
use pbft_message::{ClientId, Outcome, RequestRefusal, RequestState, Timestamp};
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{by_ok, print_stderr, print_text};
use pbft_services::kv::is_store;
use pbft_text::escape;
use serde::Serialize;
use serde_json::Value;

/// Look up the outcome of a request.
#[derive(clap::Args)]
pub struct RequestCommand {
    #[command(subcommand)]
    command: RequestSubcommand,
}

#[derive(clap::Subcommand)]
enum RequestSubcommand {
    /// Look up the outcome of a request whose reply was lost.
    ///
    /// Shows the outcome that f + 1 replicas agree on. Lagging replicas may report an executed request as not executed. To be
    /// sure, repeat the original command with --timestamp: it takes effect at most once.
    ///
    /// Exit code 0 if the request was executed and succeeded, 1 if it failed or has not been executed.
    #[command(after_help = "Examples:\
            \n  pbft request status --home net/client-0 \\\
            \n    3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29 1763884800000000\
            \n  pbft request status -o json CLIENT TIMESTAMP")]
    Status(Status),
}

#[derive(clap::Args)]
struct Status {
    #[arg(help = format!(
        "The client's public signing key. For this home's key or one in the genesis, the first {MIN_KEY_DIGITS} digits are \
         enough"
    ))]
    client: ClientArgument,
    /// The request's timestamp.
    timestamp: u64,
    #[command(flatten)]
    options: ClientOptions,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Output {
    ok: bool,
    client: String,
    timestamp: u64,
    /// executed, refused, not_executed, too_old or unknown_client.
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<Digest>,
    /// One result per operation. `None` if the results are no longer stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    results: Option<Vec<Value>>,
    /// The results as text.
    #[serde(skip)]
    lines: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorBody>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct ErrorBody {
    code: &'static str,
    message: String,
}

impl RequestCommand {
    pub fn run(self) -> ExitCode {
        let RequestSubcommand::Status(status) = self.command;
        let output = status.options.run(|cluster| status.ask(cluster));
        status.options.format.end(output.map(|output| by_ok(output.ok, output)), show)
    }
}

impl Status {
    fn client(&self, cluster: &Cluster) -> Result<ClientId, Failure> {
        let prefix = match &self.client {
            ClientArgument::Key(client) => return Ok(*client),
            ClientArgument::Prefix(prefix) => prefix,
        };
        let members = cluster.genesis.clients.iter().chain(&cluster.genesis.operators).map(|entry| entry.signing_key);
        find_by_prefix(members.chain([cluster.client.id()]), |client| *client, prefix)?.ok_or_else(|| {
            let message = format!("neither this home's key nor one in the genesis begins with {prefix}: give all 64 digits");
            Failure::new(ExitCode::Usage, "Usage", message)
        })
    }

    async fn ask(&self, cluster: Cluster) -> Result<Output, Failure> {
        let client = self.client(&cluster)?;
        let state = cluster.client.request_state(client, Timestamp(self.timestamp), cluster.timeout).await;
        let is_operator = cluster.client.chain().head().history().any(|configuration| configuration.is_operator(client));
        let reader = match (is_operator, is_store(&cluster.genesis)) {
            (true, _) => Reader { failure_reason: client::failure_reason, ..STORE },
            (false, true) => STORE,
            (false, false) => CALLS,
        };
        Ok(output(client, self.timestamp, &state.map_err(|error| cluster.failure(&error))?, reader))
    }
}

/// Extracts the error code and message from the encoded result of a failed operation.
type FailureReason = fn(&[u8]) -> Option<(&'static str, String)>;

/// Interprets the encoded results of one service.
#[derive(Clone, Copy)]
struct Reader {
    failure_reason: FailureReason,
    json: fn(&[u8]) -> Value,
    text: fn(&[u8]) -> String,
}

const STORE: Reader =
    Reader { failure_reason: kv::failure_reason, json: kv::result_json, text: |result| kv::result_json(result).to_string() };
const CALLS: Reader =
    Reader { failure_reason: call_text::failure_reason, json: call_text::result_json, text: call_text::result_text };

fn output(client: ClientId, timestamp: u64, state: &RequestState, reader: Reader) -> Output {
    let no = |state: &'static str, code: &'static str, message: &str| Output {
        ok: false,
        client: client.to_string(),
        timestamp,
        state,
        sequence: None,
        request: None,
        results: None,
        lines: Vec::new(),
        error: Some(ErrorBody { code, message: message.to_owned() }),
    };
    match state {
        RequestState::NotExecuted => no("not_executed", "NotExecuted", "the request has not been executed, but may still be"),
        RequestState::TooOld => {
            no("too_old", "TooOld", "the request is older than those the replicas remember, so its outcome is unknown")
        }
        RequestState::UnknownClient => no(
            "unknown_client",
            "UnknownClient",
            "the client is not authorised, or the cluster has accounts and it is not this home's",
        ),
        RequestState::Executed { sequence, request, outcome } => {
            let (state, results, error) = match outcome {
                Outcome::Executed(results) => {
                    let no = results.each().find_map(reader.failure_reason).map(|(code, message)| ErrorBody { code, message });
                    ("executed", Some(results), no)
                }
                Outcome::ExecutedResultGone => ("executed", None, None),
                Outcome::Refused(refusal) => ("refused", None, Some(refused(refusal))),
            };
            Output {
                ok: error.is_none(),
                client: client.to_string(),
                timestamp,
                state,
                sequence: Some(sequence.0),
                request: Some(*request),
                results: results.map(|results| results.each().map(reader.json).collect()),
                lines: results.map(|results| results.each().map(reader.text).collect()).unwrap_or_default(),
                error,
            }
        }
    }
}

fn refused(refusal: &RequestRefusal) -> ErrorBody {
    ErrorBody { code: refusal.name(), message: refusal.to_string() }
}

fn show(output: &Output) {
    let place = output.sequence.map(|sequence| format!(" at sequence number {sequence}")).unwrap_or_default();
    print_text(&format!("{}{place}", output.state.replace('_', " ")));
    for line in &output.lines {
        print_text(line);
    }
    if let Some(error) = &output.error {
        print_stderr(&format!("pbft: {}", escape(&error.message)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::PublicKey;
    use pbft_message::{Blobs, MembershipError, MembershipResult, SequenceNumber};
    use pbft_services::kv::{KvError, KvResult};

    fn of(state: RequestState) -> (bool, &'static str, Option<usize>) {
        let output = output(ClientId(PublicKey::from_bytes([7; 32])), 5, &state, STORE);
        (output.ok, output.state, output.results.map(|results| results.len()))
    }

    #[test]
    fn an_executed_operation_that_failed_is_not_ok() {
        let swap = |swapped| KvResult::CompareAndSwap { revision: 4, swapped, current: None };
        let transaction = |succeeded| KvResult::Transaction { revision: 4, succeeded, results: vec![] };
        let is_yes = |result: KvResult| {
            let outcome = Outcome::Executed(Blobs::new(&[result.encode()]));
            of(RequestState::Executed { sequence: SequenceNumber(3), request: Digest::ZERO, outcome }).0
        };
        assert!(is_yes(swap(true)) && is_yes(transaction(true)));
        assert!(!is_yes(swap(false)) && !is_yes(transaction(false)) && !is_yes(KvResult::Error(KvError::EmptyKey)));

        let refused = MembershipResult::Refused(MembershipError::Malformed).encode();
        assert_eq!(client::failure_reason(&refused).unwrap().0, "Malformed");
        assert_eq!(client::failure_reason(&MembershipResult::Done.encode()), None);
    }

    #[test]
    fn only_executed_requests_are_ok() {
        let executed = |outcome| RequestState::Executed { sequence: SequenceNumber(3), request: Digest::ZERO, outcome };
        assert_eq!(of(executed(Outcome::Executed(Blobs::new(&[b""])))), (true, "executed", Some(1)));
        assert_eq!(of(executed(Outcome::ExecutedResultGone)), (true, "executed", None));
        assert_eq!(of(executed(Outcome::Refused(RequestRefusal::TooOld))), (false, "refused", None));
        assert_eq!(of(RequestState::NotExecuted), (false, "not_executed", None));
        assert_eq!(of(RequestState::TooOld), (false, "too_old", None));
        assert_eq!(of(RequestState::UnknownClient), (false, "unknown_client", None));
    }
}
