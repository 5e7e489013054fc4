//! Tests of the trickler, which abuses the notices about large bodies.

use crate::world::{Liar, World, id, status};
use pbft_byzantine::Strategy;
use pbft_message::{Blob, Descriptor, Item, Message, Notice, SequenceNumber, View};
use std::time::Duration;

#[test]
fn r24_a_trickler_sends_a_large_body_late_or_never() {
    let world = World::of(4);
    let (large, small) = (Message::Body(Blob::from(vec![0; 40 << 10])), Message::Body(Blob::from(vec![0; 100])));
    for (seed, late) in [(0, vec![small.clone(), large.clone()]), (1, vec![small.clone()])] {
        let mut liar = Liar::with_seed(&world, Strategy::Trickler, id(1), seed);
        assert_eq!(liar.sends_to(id(2), &large), []);
        liar.now = Duration::from_secs(39);
        assert_eq!(liar.sends_to(id(2), &small), std::slice::from_ref(&small));
        liar.now = Duration::from_secs(40);
        assert_eq!(liar.sends_to(id(2), &small), late);
    }
}

#[test]
fn r24_a_trickler_offers_requests_and_announces_proposals_that_it_never_sends() {
    let world = World::of(4);
    let mut liar = Liar::new(&world, Strategy::Trickler, id(0));
    let request = world.request(0, 1);
    let (item, body) = (Item::Request(request.client, request.timestamp), Descriptor::of_request(&request));
    let offer = |body| Message::Notice(Notice::Offer(item, body));
    assert_eq!(liar.sends_to(id(2), &Message::Request(request)), [offer(body)]);

    liar.receives(id(1), &offer(body));
    let sent = liar.sends_to(id(2), &status(0, 4));
    let inflated = Descriptor::new(body.digest, world.genesis().parameters.max_request_bytes);
    assert_eq!((sent.len(), &sent[..3]), (6, &[status(0, 4), offer(body), offer(inflated)][..]));
    assert!(matches!(sent[3], Message::Notice(Notice::Proposing(View(0), SequenceNumber(5), _))));
}
