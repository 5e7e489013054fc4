//! Chooses the requests of the adversary's batches.

use super::schedule::Content;
use super::trial::{BYSTANDER, FIRST_HOSTILE_CLIENT, VICTIM};
use crate::genesis::client_key;
use crate::world::World;
use crate::world::costs::COSTLY_OPERATION;
use pbft_message::{Blobs, ClientId, Request, Signed, Timestamp};
use pbft_services::kv::{Expected, Operation};
use std::collections::{BTreeMap, BTreeSet};

/// The cost of simulating a request, in bytes, besides its size.
const REQUEST_COST: usize = 16 << 10;
/// The adversary makes no more requests beyond this cost, so that floods do not use up the search. It suffices to fill a log.
const MAX_COST: usize = 80 << 20;

/// The requests that the adversary has seen or made.
#[derive(Default)]
pub struct Batches {
    known: BTreeMap<(ClientId, Timestamp), Signed<Request>>,
    /// The requests that it has proposed in the current view.
    proposed: BTreeSet<(ClientId, Timestamp)>,
    previous: Vec<Signed<Request>>,
    junk_requests: u64,
    /// The cost of simulating all requests so far, in bytes.
    cost: usize,
}

impl Batches {
    pub fn learn(&mut self, request: Signed<Request>) {
        self.known.insert((request.client, request.timestamp), request);
    }

    pub fn forget_proposals(&mut self) {
        self.proposed.clear();
    }

    pub const fn is_exhausted(&self) -> bool {
        self.cost > MAX_COST
    }

    /// New requests come from the hostile client with the number `author`.
    pub fn take(&mut self, world: &mut World, content: Content, author: u32) -> Vec<Signed<Request>> {
        let clients = [VICTIM, BYSTANDER].into_iter();
        let requests: Vec<Signed<Request>> = match content {
            Content::Null => return Vec::new(),
            Content::Oldest(count) => clients.flat_map(|client| self.waiting(world, client).take(count as usize)).collect(),
            Content::Newest => clients.filter_map(|client| self.waiting(world, client).last()).collect(),
            Content::AllButVictim => self.waiting(world, BYSTANDER).collect(),
            _ if self.is_exhausted() => return Vec::new(),
            Content::Junk { requests, bytes } => (0..requests).map(|_| self.sign(world, author, &junk(bytes))).collect(),
            Content::Costly => vec![self.sign(world, author, &COSTLY_OPERATION)],
            Content::Replay => self.previous.clone(),
        };
        self.proposed.extend(requests.iter().map(|request| (request.client, request.timestamp)));
        self.cost += requests.iter().map(|request| request.size() + REQUEST_COST).sum::<usize>();
        self.previous.clone_from(&requests);
        requests
    }

    /// A client's known requests that are neither answered nor proposed, oldest first.
    fn waiting(&self, world: &World, client: u32) -> impl Iterator<Item = Signed<Request>> {
        let name = world.clients[client as usize].session.client();
        let ids = world.unanswered_of(client).map(move |timestamp| (name, timestamp));
        ids.filter(|id| !self.proposed.contains(id)).filter_map(|id| self.known.get(&id).cloned())
    }

    fn sign(&mut self, world: &mut World, author: u32, operation: &[u8]) -> Signed<Request> {
        self.junk_requests += 1;
        let key = client_key(FIRST_HOSTILE_CLIENT + author);
        let operations = Blobs::new(&[operation]);
        let request = Request { client: ClientId(key.public()), timestamp: Timestamp(self.junk_requests), operations };
        let request = world.authenticator.sign_request(request, &key);
        world.history.client_signed(&request);
        request
    }
}

/// A comparison that fails, and so leaves the state small.
fn junk(bytes: usize) -> Vec<u8> {
    Operation::compare_and_swap("junk", Expected::Value(vec![b'j'; bytes].into()), "").encode()
}
