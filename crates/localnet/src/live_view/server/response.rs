//! Builds responses, each with the headers that confine the page.

use crate::live_view::escape_strings;
use bytes::Bytes;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use serde_json::{Value, json};
use std::convert::Infallible;

pub type Response = hyper::Response<BoxBody<Bytes, Infallible>>;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
const HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub fn with_body(status: StatusCode, content_type: &'static str, body: BoxBody<Bytes, Infallible>) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

pub fn file(content_type: &'static str, bytes: Bytes) -> Response {
    with_body(StatusCode::OK, content_type, Full::new(bytes).boxed())
}

pub fn document(status: StatusCode, value: &Value) -> Response {
    let mut value = value.clone();
    escape_strings(&mut value);
    with_body(status, "application/json", Full::from(value.to_string()).boxed())
}

pub fn error(status: StatusCode, text: &str) -> Response {
    document(status, &json!({ "error": text }))
}
