//! Chooses the requests of the adversary's batches.

use super::schedule::Content;
use super::trial::{BYSTANDER, LYING_CLIENT, VICTIM};
use crate::genesis::client_key;
use crate::world::World;
use pbft_message::{Blobs, ClientId, Request, Signed, Timestamp};
use pbft_services::kv::{Expected, Operation};
use std::collections::{BTreeMap, BTreeSet};

/// The cost of simulating a request, in bytes, besides its size.
const REQUEST_COST: usize = 8 << 10;

/// The requests that the adversary has seen or made.
#[derive(Default)]
pub struct Batches {
    known: BTreeMap<(ClientId, Timestamp), Signed<Request>>,
    /// The requests that it has proposed in the current view.
    proposed: BTreeSet<(ClientId, Timestamp)>,
    previous: Vec<Signed<Request>>,
    junk_requests: u64,
    /// The cost of simulating all requests so far, in bytes.
    pub cost: usize,
}

impl Batches {
    pub fn learn(&mut self, request: Signed<Request>) {
        self.known.insert((request.client, request.timestamp), request);
    }

    pub fn forget_proposals(&mut self) {
        self.proposed.clear();
    }

    pub fn take(&mut self, world: &mut World, content: Content) -> Vec<Signed<Request>> {
        let clients = [VICTIM, BYSTANDER].into_iter();
        let requests: Vec<Signed<Request>> = match content {
            Content::Null => return Vec::new(),
            Content::Oldest(count) => clients.flat_map(|client| self.waiting(world, client).take(count as usize)).collect(),
            Content::Newest => clients.filter_map(|client| self.waiting(world, client).last()).collect(),
            Content::AllButVictim => self.waiting(world, BYSTANDER).collect(),
            Content::Junk { requests, bytes } => (0..requests).map(|_| self.junk(world, bytes)).collect(),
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

    fn junk(&mut self, world: &mut World, bytes: usize) -> Signed<Request> {
        self.junk_requests += 1;
        let key = client_key(LYING_CLIENT);
        // A comparison that fails leaves the state small.
        let expected = Expected::Value(vec![b'j'; bytes].into());
        let operations = Blobs::new(&[Operation::compare_and_swap("junk", expected, "").encode()]);
        let request = Request { client: ClientId(key.public()), timestamp: Timestamp(self.junk_requests), operations };
        let request = world.authenticator.sign_request(request, &key);
        world.history.client_signed(&request);
        request
    }
}
