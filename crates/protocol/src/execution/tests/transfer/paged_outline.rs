//! Tests of an outline that is too large for one message.

use super::*;
use crate::execution::merkle::top_of;
use crate::execution::outline::PAGE_LEAVES;
use crate::execution::server::Server;
use crate::service::Snapshot;
use std::sync::Arc;

/// More than a message holds. The last page has one leaf.
const LEAVES: u32 = 9 * PAGE_LEAVES as u32 + 1;

/// A state in which each page has one chunk of its own.
struct Sparse;

impl Snapshot for Sparse {
    fn chunk_count(&self) -> u32 {
        LEAVES
    }

    fn chunk(&self, index: u32) -> Vec<u8> {
        if index.is_multiple_of(PAGE_LEAVES as u32) { index.to_le_bytes().to_vec() } else { Vec::new() }
    }
}

fn large_state() -> (FrozenState, Verified<StableCertificate>) {
    let (fixture, mut tree) = (Fixture::new(), MerkleTree::of_snapshot(&Sparse));
    let empty = fixture.executor.local();
    let state = CheckpointState { sequence: SequenceNumber(K), service_root: tree.root(), ..empty.state.clone() };
    let certificate = fixture.certificate(state.sequence, state.digest());
    (FrozenState { state, service: Arc::new(Sparse), service_leaves: Arc::new(tree.leaves().to_vec()), ..empty }, certificate)
}

#[test]
fn r14_an_outline_that_exceeds_a_message_is_fetched_in_pages_although_one_peer_repeats_the_first() {
    let ((frozen, certificate), mut server) = (large_state(), Server::new(&genesis()));
    let mut fetcher = Fetcher::of(&certificate, 3);
    while !fetcher.transfer.is_complete() {
        let requests = fetcher.requests();
        assert!(!requests.is_empty() && fetcher.asked.len() < 100, "{:?}", fetcher.asked);
        for (peer, mut request) in requests {
            if let (FetchState::OutlinePage { page, .. }, ReplicaId(1)) = (&mut request, peer) {
                *page = 0;
            }
            let reply = server.answer(&frozen, &request);
            assert!(codec::encoded_size(&reply) < 1 << 20);
            fetcher.take(peer, reply);
        }
    }
    assert_eq!((fetcher.poisons.len(), fetcher.kept.len()), (0, 10));
    assert_eq!(fetcher.finish().unwrap().service.leaves, *frozen.service_leaves);
}

#[test]
fn r14_a_page_that_differs_from_the_certified_outline_in_any_field_is_refused() {
    let (frozen, certificate) = large_state();
    let request = FetchState::OutlinePage { sequence: certificate.sequence, page: 1 };
    let StateReply::OutlinePage(honest) = Server::new(&genesis()).answer(&frozen, &request) else { panic!("not a page") };
    let service = Some(Poison::Leaves(StatePart::Service));
    let cases: [(fn(&mut OutlinePage), _); 9] = [
        (|_| {}, None),
        (|page| page.state.time += 1, Some(Poison::Outline)),
        (|page| page.service_chunks += 1, service.clone()),
        (|page| page.nodes.swap(2, 3), service.clone()),
        (|page| page.page = 2, service.clone()),
        (|page| page.service.reverse(), service.clone()),
        (|page| page.service = vec![top_of(&page.service)], service.clone()),
        (|page| (page.page, page.service, page.nodes) = (0, vec![top_of(&page.nodes)], vec![top_of(&page.nodes)]), service),
        (|page| page.clients.truncate(1), Some(Poison::Leaves(StatePart::Clients))),
    ];
    for (index, (tamper, poison)) in cases.into_iter().enumerate() {
        let (mut fetcher, mut page) = (Fetcher::of(&certificate, 3), honest.clone());
        tamper(&mut page);
        let (peer, _) = fetcher.requests().remove(0);
        fetcher.take(peer, StateReply::OutlinePage(page));
        assert_eq!(fetcher.poisons.pop().map(|(_, poison)| poison), poison, "case {index}");
    }
}
