//! Tests of transfers: their order, their cancellation, and peers that end them early.

use super::*;
use pbft_crypto::Digest;

fn frame(fill: u8) -> (Digest, Bytes) {
    (Digest::from_bytes([fill; 32]), Bytes::from(vec![fill; 100_000]))
}

#[tokio::test(flavor = "multi_thread")]
async fn r24_more_transfers_than_streams_arrive_in_order_and_can_be_repeated_afterwards() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial(&b);
    let _ = (a.up().await, b.up().await);
    for _ in 0..2 {
        (0..100).map(frame).for_each(|(digest, bytes)| a.endpoint.transfer(&b.key(), digest, bytes).unwrap());
        for fill in 0..100 {
            assert!(b.frame().await == (Lane::Bodies, frame(fill).1), "transfer {fill}");
        }
        let link = a.endpoint.shared.table.of_peer(&b.key()).remove(0);
        eventually(|| link.transfers.is_idle().then_some(())).await;
    }
}

/// One thread: nothing is sent until the test waits.
#[tokio::test]
async fn r24_repeated_and_cancelled_transfers_do_not_arrive_and_lanes_go_first() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial(&b);
    let _ = (a.up().await, b.up().await);
    // Streams that arrive together are read in any order, so each transfer must exceed the initial congestion window.
    for fill in [1, 1, 2, 1, 3] {
        a.endpoint.transfer(&b.key(), frame(fill).0, Bytes::from(vec![fill; 1 << 20])).unwrap();
    }
    a.endpoint.cancel_transfer(&b.key(), &frame(2).0);
    a.endpoint.send(&b.key(), Lane::Bodies, Bytes::from_static(&[4])).unwrap();
    for fill in [4, 1, 3] {
        assert_eq!(b.frame().await.1[0], fill);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r24_a_transfer_that_ends_early_is_skipped_and_an_oversize_one_closes_the_connection() {
    let mut peer = Peer::new(1);
    let raw = RawPeer::connect(2, &peer).await;
    let _votes = raw.greet().await;
    peer.up().await;
    let open = async |bytes: &[u8]| {
        let (mut stream, _) = raw.connection.open_bi().await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    };
    open(b"").await.reset(0_u32.into()).unwrap();
    open(b"\x09\0\0\0reset").await.reset(0_u32.into()).unwrap();
    open(b"\x09\0\0\0short").await.finish().unwrap();
    open(b"\x05\0\0\0whole").await.finish().unwrap();
    assert_eq!(peer.frame().await, (Lane::Bodies, Bytes::from_static(b"whole")));
    let _oversize = open(b"\xff\xff\xff\xff").await;
    assert_eq!(raw.closed().await.0, 7);
}

/// One thread: the transfer advances only while the test waits.
#[tokio::test]
async fn r24_a_vote_overtakes_a_transfer_that_has_begun() {
    let (mut a, mut b) = (Peer::new(1), Peer::new(2));
    let _dial = a.dial(&b);
    let _ = (a.up().await, b.up().await);
    a.endpoint.transfer(&b.key(), Digest::ZERO, Bytes::from(vec![0; 7 << 20])).unwrap();
    let link = a.endpoint.shared.table.of_peer(&b.key()).remove(0);
    while link.connection.stats().frame_tx.stream < 50 {
        tokio::task::yield_now().await;
    }
    a.endpoint.send(&b.key(), Lane::Votes, Bytes::from_static(b"vote")).unwrap();
    assert_eq!(b.frame().await.0, Lane::Votes);
    assert!(link.connection.stats().udp_tx.bytes < 7 << 20, "the vote waited for the whole transfer");
}
