//! Shows the operations and results of a service other than the store.

use super::kv::quote;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use pbft_client::Answer;
use pbft_message::Blob;
use pbft_message::call::{as_read_only, refusal_text};
use pbft_message::round::is_failure;
use pbft_services::kv::program::{GatewayAnswer, GatewayCall};
use serde_json::{Value, json};

/// The error code of a call that the service refused.
pub const CALL_REFUSED: &str = "CallRefused";

/// An object with `result`, `result_base64` or `refused`, and with `failed` if a defect of the program has caused the refusal.
pub fn answer_json(answer: &Answer) -> Value {
    match answer {
        Answer::Refused(reason) if is_failure(reason) => json!({ "refused": reason, "failed": true }),
        Answer::Refused(reason) => json!({ "refused": reason }),
        Answer::Done(result) => match str::from_utf8(result) {
            Ok(text) => json!({ "result": text }),
            Err(_) => json!({ "result_base64": BASE64.encode(&**result) }),
        },
    }
}

/// The field of [`answer_json`], beside the exact bytes in `base64`.
pub fn result_json(result: &[u8]) -> Value {
    let (number, inner) = with_number(result);
    let mut document = answer_json(&Blob::from(inner).into());
    if let Some(fields) = document.as_object_mut() {
        fields.extend(number.map(|number| ("number".to_owned(), number.into())));
        fields.remove("result_base64");
        fields.insert("base64".to_owned(), BASE64.encode(result).into());
    }
    document
}

/// The error code and message, if the result is a refusal.
pub fn failure_reason(result: &[u8]) -> Option<(&'static str, String)> {
    Some((CALL_REFUSED, refusal_text(with_number(result).1)?.to_owned()))
}

/// Describes a program's operation in one line. Text is quoted, so that it cannot pose as ours.
pub fn operation_text(operation: &[u8]) -> String {
    let (verb, operation) = as_read_only(operation).map_or(("call", operation), |read| ("read", read));
    let Some(GatewayCall { login, operation, .. }) = GatewayCall::decode(operation) else {
        return format!("{verb} {}", quote(operation));
    };
    let user = login.map(|login| format!(", for the user {}", quote(login.user.as_bytes()))).unwrap_or_default();
    format!("{verb} {}{user}", quote(operation.as_bytes()))
}

/// Describes a result in one line.
pub fn result_text(result: &[u8]) -> String {
    let (number, result) = with_number(result);
    let number = number.map(|number| format!(" (call {number})")).unwrap_or_default();
    match refusal_text(result) {
        Some(reason) if is_failure(reason) => format!("failed: {reason:?}{number}"),
        Some(reason) => format!("refused: {reason:?}{number}"),
        None => format!("{}{number}", quote(result)),
    }
}

/// The result itself, and the call's number if a gateway has sent it.
fn with_number(result: &[u8]) -> (Option<u64>, &[u8]) {
    match GatewayAnswer::decode(result) {
        Some(GatewayAnswer::Settled(number, result)) => (Some(number), result),
        _ => (None, result),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_message::call::{read_only, refusal};

    #[test]
    fn a_result_cannot_pose_as_a_refusal() {
        assert_eq!(result_text(&refusal("no\nfunds")), r#"refused: "no\nfunds""#);
        assert_eq!(result_text(b"refused: no"), r#""refused: no""#);
        assert_eq!([operation_text(b"pay"), operation_text(&read_only(b"total"))], [r#"call "pay""#, r#"read "total""#]);
    }

    #[test]
    fn json_has_the_text_and_the_exact_bytes() {
        assert_eq!(result_json(b"paid"), json!({ "result": "paid", "base64": "cGFpZA==" }));
        assert_eq!(result_json(&refusal("no")), json!({ "refused": "no", "base64": "/3JlZnVzZWQ6bm8=" }));
        assert_eq!(result_json(b"\xff"), json!({ "base64": "/w==" }));
    }
}
