//! The turns and the sources that a client's fetches share (R34).

use pbft_message::{ClientId, Genesis, ReplicaId};
use pbft_protocol::session::FetchSources;
use tokio::sync::{Mutex, Semaphore};

/// The most fetches in flight, and the further ones that are short, ahead or urgent. A replica's queue for one client has room for
/// about 26 pages. It drops a further one, and the client asks again.
const MAX_IN_FLIGHT: usize = 4;
const MAX_SHORT: usize = 4;
pub(super) const MAX_AHEAD: usize = 12;
pub(super) const MAX_URGENT: usize = 8;

/// The state that a client's fetches share.
pub(super) struct Fetcher {
    pub turns: Semaphore,
    pub short_turns: Semaphore,
    pub turns_ahead: Semaphore,
    pub urgent_turns: Semaphore,
    pub sources: Mutex<FetchSources>,
}

impl Fetcher {
    pub fn new(client: ClientId, members: &Genesis) -> Self {
        let [number, ..] = *client.0.as_bytes();
        let first = u32::from(number).checked_rem(members.replica_count() as u32).unwrap_or(0);
        Self {
            turns: Semaphore::new(MAX_IN_FLIGHT),
            short_turns: Semaphore::new(MAX_SHORT),
            turns_ahead: Semaphore::new(MAX_AHEAD),
            urgent_turns: Semaphore::new(MAX_URGENT),
            sources: Mutex::new(FetchSources::new(ReplicaId(first))),
        }
    }
}
