//! Answers a request: the page's files for anyone, and `/api` for holders of the token.

use super::connection::Connection;
use super::controls::{ControlError, Controls};
use super::guard::{Token, check_site};
use super::response::{Response, document, error, file};
use super::stream;
use crate::live_view::assets::ASSETS;
use crate::live_view::hub::Hub;
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use hyper::{Method, Request, StatusCode};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum size of a control's body, and the time allowed for it.
const MAX_BODY_BYTES: usize = 16 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Routes {
    pub token: Token,
    pub hub: Arc<Hub>,
    pub controls: Option<Controls>,
}

impl Routes {
    pub async fn respond(self: Arc<Self>, request: Request<Incoming>, connection: Arc<Connection>) -> Response {
        if let Err(problem) = check_site(request.headers()) {
            return error(StatusCode::FORBIDDEN, problem);
        }
        let (head, body) = request.into_parts();
        let Some(call) = head.uri.path().strip_prefix("/api/") else { return asset(&head.method, head.uri.path()) };
        if !self.token.is_in(&head.headers) {
            return error(StatusCode::UNAUTHORIZED, "the token is missing or wrong: open the whole URL that pbft printed");
        }
        connection.authorise();
        match (&head.method, call, call.strip_prefix("evidence/")) {
            (&Method::GET, "stream", _) => stream::open(&self.hub, &connection),
            (&Method::POST, "control", _) => self.control(body).await,
            (&Method::GET, _, Some(id)) => self.evidence(id),
            _ => error(StatusCode::NOT_FOUND, "the calls are GET /api/stream, POST /api/control and GET /api/evidence/ID"),
        }
    }

    async fn control(&self, body: Incoming) -> Response {
        let bytes = match timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect()).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(_)) => return error(StatusCode::PAYLOAD_TOO_LARGE, &format!("a control is limited to {MAX_BODY_BYTES} bytes")),
            Err(_) => return error(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time"),
        };
        let Some(controls) = &self.controls else {
            return error(StatusCode::FORBIDDEN, "this view is read-only: only pbft devnet --web has controls");
        };
        match controls(bytes).await {
            Ok(outcome) => document(StatusCode::OK, &outcome),
            Err(ControlError::Invalid(text)) => error(StatusCode::BAD_REQUEST, &text),
            Err(ControlError::Failed(text)) => error(StatusCode::SERVICE_UNAVAILABLE, &text),
        }
    }

    fn evidence(&self, id: &str) -> Response {
        let Some(bytes) = self.hub.evidence(id) else { return error(StatusCode::NOT_FOUND, "there is no evidence with this id") };
        let mut response = file("application/octet-stream", bytes);
        if let Ok(value) = HeaderValue::from_str(&format!("attachment; filename=\"{id}.evidence\"")) {
            response.headers_mut().insert(CONTENT_DISPOSITION, value);
        }
        response
    }
}

fn asset(method: &Method, path: &str) -> Response {
    let wanted = if path == "/" { "index.html" } else { path.strip_prefix('/').unwrap_or_default() };
    let Some((name, text)) = ASSETS.iter().find(|(name, _)| *name == wanted && matches!(*method, Method::GET | Method::HEAD))
    else {
        return error(StatusCode::NOT_FOUND, "not found: the page is at /");
    };
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    file(content_type, Bytes::from_static(text.as_bytes()))
}
