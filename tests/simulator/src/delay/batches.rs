//! Chooses the requests of the adversary's batches.

use super::arena::{BYSTANDER, FIRST_HOSTILE_CLIENT, VICTIM};
use super::schedule::Content;
use crate::genesis::client_key;
use crate::world::World;
use crate::world::costs::COSTLY_OPERATION;
use pbft_message::{Blobs, ClientId, LARGE_BODY_BYTES, Request, Signed, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// No operation starts with this byte, so junk leaves the state small.
const JUNK: u8 = b'j';
/// The cost of simulating a request, in bytes, besides its size.
const REQUEST_COST: usize = 16 << 10;
/// The adversary makes no more requests in one view beyond this cost, so that floods do not use up the search. It suffices to fill a log.
const MAX_COST: usize = 80 << 20;

/// The requests that the adversary has seen or made.
#[derive(Default)]
pub struct Batches {
    known: BTreeMap<(ClientId, Timestamp), Signed<Request>>,
    /// The requests that it has proposed in the current view.
    proposed: BTreeSet<(ClientId, Timestamp)>,
    /// The replicas' clock reports that wait for its next batch. Backups time them too, so a liar that forgets one earns a strike.
    reports: BTreeMap<(ClientId, Timestamp), Signed<Request>>,
    previous: Vec<Signed<Request>>,
    junk_requests: u64,
    /// The cost of simulating the requests since a liar last opened a view, in bytes.
    cost: usize,
}

impl Batches {
    pub fn learn(&mut self, world: &World, request: Signed<Request>) {
        let is_report = world.members().replicas.iter().any(|replica| replica.signing_key == request.client.0);
        let requests = if is_report { &mut self.reports } else { &mut self.known };
        requests.insert((request.client, request.timestamp), request);
    }

    pub fn open_view(&mut self) {
        self.proposed.clear();
        self.reports.clear();
        self.cost = 0;
    }

    const fn is_exhausted(&self) -> bool {
        self.cost > MAX_COST
    }

    /// New requests come from the hostile client with the number `author`.
    pub fn take(&mut self, world: &mut World, content: Content, author: u32) -> Vec<Signed<Request>> {
        let scale = world.network.body_scale;
        let clients = [VICTIM, BYSTANDER].into_iter();
        let mut requests: Vec<Signed<Request>> = match content {
            Content::Null => return Vec::new(),
            Content::Oldest(count) => clients.flat_map(|client| self.waiting(world, client).take(count as usize)).collect(),
            Content::Newest => clients.filter_map(|client| self.waiting(world, client).last()).collect(),
            Content::AllButVictim => self.waiting(world, BYSTANDER).collect(),
            _ if self.is_exhausted() => return Vec::new(),
            Content::Junk { requests, bytes } if bytes >= LARGE_BODY_BYTES => {
                (0..requests).map(|_| self.sign(world, author, &vec![JUNK; bytes / scale])).collect()
            }
            Content::Junk { requests, bytes } => {
                (0..requests.div_ceil(scale as u32)).map(|_| self.sign(world, author, &vec![JUNK; bytes])).collect()
            }
            Content::Costly => vec![self.sign(world, author, &COSTLY_OPERATION)],
            Content::Replay => self.previous.clone(),
        };
        if matches!(content, Content::Oldest(_) | Content::AllButVictim) {
            requests.extend(std::mem::take(&mut self.reports).into_values());
        }
        self.proposed.extend(requests.iter().map(|request| (request.client, request.timestamp)));
        self.cost += match content {
            Content::Junk { requests, bytes } => requests as usize * (bytes + REQUEST_COST),
            _ => requests.iter().map(|request| request.size() * scale + REQUEST_COST).sum(),
        };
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
