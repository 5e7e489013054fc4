//! Tests which reports a client tries to read without ordering (R21).

use super::busy::reply;
use super::script::{LONG, start};
use pbft_message::{ClientMessage, codec};
use pbft_services::kv::{Response, ResponseBody, StoreError};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

#[tokio::test]
async fn r21_before_store_version_6_a_report_is_ordered_without_an_attempt_to_read_it() {
    let result = codec::encode(&Ok::<_, StoreError>(Response { revision: 5, body: ResponseBody::Leases(vec![7]) }));
    let reads = Arc::new(AtomicUsize::new(0));
    let seen = reads.clone();
    let store = start(LONG, move |_, domain, message| match message {
        ClientMessage::Request(request) => Some((Duration::ZERO, reply(&request, domain, std::slice::from_ref(&result)))),
        ClientMessage::Read(_) => {
            seen.fetch_add(1, Ordering::Relaxed);
            None
        }
        _ => None,
    });
    assert_eq!(store.await.leases().await.unwrap(), (vec![7], 5));
    assert_eq!(reads.load(Ordering::Relaxed), 0);
}
