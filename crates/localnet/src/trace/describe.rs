//! Describes the content of messages in short fields, for the page's inspector.

use super::record::{BatchedRequest, Sent};
use crate::live_view::shorten;
use crate::live_view::summary::{Kind, Summary, signature_hex};
use pbft_crypto::Digest;
use pbft_message::{
    Amendment, ClusterAction, ClusterOperation, Message, NULL_DIGEST, Outcome, ReplicaId, Reply, Request, Signed, call, codec,
};
use pbft_services::kv::{Action, ActionResult, Command, Encoding, Operation, Put, Range, RangeEnd, Response, ResponseBody};
use serde_json::{Map, Value, json};

/// Maximum number of characters shown of a key or a value.
const MAX_TEXT: usize = 60;

/// Describes a message to a replica, unless its kind is not traced.
pub fn sent_message(time: u64, to: ReplicaId, message: &Message) -> Option<Sent> {
    let (summary, mut request) = (Summary::of_message(message)?, None);
    let fields = match message {
        _ if summary.digest == Some(NULL_DIGEST) => json!({ "null_request": true }),
        Message::PrePrepare { body, .. } => match codec::decode::<(u64, Vec<Signed<Request>>)>(body) {
            Ok((time, requests)) => {
                request = requests.first().map(batched);
                let operation = request.as_ref().map(|request| &request.operation);
                json!({ "requests": requests.len(), "operation": operation, "bytes": body.len(), "proposed_time": time })
            }
            Err(_) => json!({ "bytes": body.len(), "batch": "malformed" }),
        },
        Message::Prepare { pre_prepare, .. } => json!({ "primary_signature": signature_hex(*pre_prepare) }),
        Message::ViewChange(change) => {
            json!({ "stable_checkpoint": change.low_watermark(), "prepared_certificates": change.certificates().count(), "reported_votes": change.votes().count() })
        }
        Message::NewView(new_view) => {
            let signers: Vec<String> = new_view.view_changes.iter().map(|change| change.replica.to_string()).collect();
            json!({ "view_changes_from": signers.join(", "), "re_proposals": new_view.pre_prepares.len() })
        }
        Message::Evidence(evidence) => json!({ "accused": evidence.accused().0, "offence": evidence.kind().name() }),
        _ => Value::Object(Map::new()),
    };
    Some(Sent { time, to: Some(to), summary, fields, request })
}

/// Describes a reply. Its digest is that of the outcome, which f + 1 replies must share.
pub fn sent_reply(time: u64, reply: &Reply) -> Sent {
    let digest = Digest::of("pbft traced outcome", &[&codec::encode(&reply.outcome)]);
    let summary =
        Summary { view: Some(reply.view), sequence: Some(reply.sequence), digest: Some(digest), ..Summary::new(Kind::Reply) };
    let result = match &reply.outcome {
        Outcome::Executed(results) => describe_result(results.each().next().unwrap_or_default()),
        Outcome::Refused(refusal) => format!("refused: {}", refusal.name()),
        Outcome::ExecutedResultGone => "executed, but the result is no longer stored".to_owned(),
    };
    let fields = json!({ "client": reply.client, "timestamp": reply.timestamp, "request": reply.request, "result": result });
    Sent { time, to: None, summary, fields, request: None }
}

fn batched(request: &Signed<Request>) -> BatchedRequest {
    BatchedRequest {
        client: request.client,
        timestamp: request.timestamp.0,
        signature: signature_hex(request.signature()),
        operation: describe_operation(request.operations.each().next().unwrap_or_default()),
    }
}

/// Describes an encoded operation, as in `put colour = blue`.
pub(crate) fn describe_operation(bytes: &[u8]) -> String {
    if let Some(ClusterOperation::Apply { action: ClusterAction::Change(signed), .. }) = ClusterOperation::decode(bytes) {
        return describe_change(&signed.change.amendment);
    }
    match Command::decode(bytes).or_else(|| Operation::decode(bytes).ok().map(Command::from)) {
        Some(Command::Action(Action::Put(Put { key, value: Some(value), .. }))) => format!("put {} = {}", text(&key), text(&value)),
        Some(Command::Action(Action::Range(Range { keys, .. }))) if keys.end == RangeEnd::Start => {
            format!("get {}", text(&keys.start))
        }
        Some(Command::Action(Action::Delete { keys, .. })) if keys.end == RangeEnd::Start => {
            format!("delete {}", text(&keys.start))
        }
        _ => plain_text(call::as_read_only(bytes).unwrap_or(bytes))
            .unwrap_or_else(|| format!("an operation of {} bytes", bytes.len())),
    }
}

fn describe_change(amendment: &Amendment) -> String {
    match amendment {
        Amendment::AddReplica { .. } => "add a replica".to_owned(),
        Amendment::ReplaceReplica { replica, .. } => format!("replace replica {replica}"),
        _ => "change the configuration".to_owned(),
    }
}

fn describe_result(bytes: &[u8]) -> String {
    if let Ok(Response { body: ResponseBody::Actions(results), .. }) =
        Response::decode(bytes).or_else(|_| Encoding::Operation.decode(bytes))
    {
        match results.as_slice() {
            [ActionResult::Put { revision, .. }] => return format!("stored at revision {revision}"),
            [ActionResult::Range(read)] => match read.entries.as_slice() {
                [entry] => return format!("value {}", text(&entry.value)),
                [] if read.count == 0 => return "no such key".to_owned(),
                _ => {}
            },
            _ => {}
        }
    }
    match bytes {
        _ if bytes == ClusterOperation::DONE => "done".to_owned(),
        _ if let Some(reason) = call::refusal_text(bytes) => format!("refused: {}", text(reason.as_bytes())),
        _ => plain_text(bytes).unwrap_or_else(|| format!("a result of {} bytes", bytes.len())),
    }
}

/// A program's operation or result, if it is one line of text.
fn plain_text(bytes: &[u8]) -> Option<String> {
    let line = str::from_utf8(bytes).ok()?;
    (!line.is_empty() && !line.contains(char::is_control)).then(|| text(bytes))
}

fn text(bytes: &[u8]) -> String {
    shorten(&String::from_utf8_lossy(bytes), MAX_TEXT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::StoreError;

    #[test]
    fn a_put_is_described_when_it_is_sent_as_a_command() {
        assert_eq!(describe_operation(&Command::from(Put::new("colour", "blue")).encode()), "put colour = blue");
        let body = ResponseBody::Actions(vec![ActionResult::Put { revision: 7, previous: None }]);
        assert_eq!(describe_result(&codec::encode(&Ok::<_, StoreError>(Response { revision: 7, body }))), "stored at revision 7");
    }
}
