//! `GET /api/stream`: sends the hub's lines to one browser, and disconnects it if it does not keep up.

use super::connection::Connection;
use super::response::{Response, error, with_body};
use crate::live_view::hub::{Hub, MAX_STREAMS, Subscription};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Frame};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;

/// A browser that accepts no line for this long is disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

pub fn open(hub: &Arc<Hub>, connection: &Connection) -> Response {
    let Some(subscription) = hub.subscribe() else {
        return error(StatusCode::TOO_MANY_REQUESTS, &format!("{MAX_STREAMS} pages are already open: close one"));
    };
    let ((sender, lines), close) = (mpsc::channel(1), connection.start_streaming());
    tokio::spawn(async move {
        tokio::select! {
            () = forward(subscription, &sender) => close.cancel(),
            () = sender.closed() => {}
        }
    });
    with_body(StatusCode::OK, "application/x-ndjson", Lines(lines).boxed())
}

/// Returns when the browser has stalled or missed a line.
async fn forward(mut subscription: Subscription, sender: &mpsc::Sender<Bytes>) {
    while let Ok(line) = subscription.lines.recv().await
        && sender.send_timeout(line, STALL_TIMEOUT).await.is_ok()
    {}
}

struct Lines(mpsc::Receiver<Bytes>);

impl Body for Lines {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(context).map(|line| line.map(|line| Ok(Frame::data(line))))
    }
}
