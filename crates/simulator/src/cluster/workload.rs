//! [`Workload`], the part of a run that depends on the replicated service.

use super::lie::Lie;
use super::world::World;
use crate::checks::Invariant;
use pbft_message::{ReplicaId, SequenceNumber};
use pbft_protocol::service::Service;
use pbft_protocol::session::Accepted;
use pbft_random::Rng;

/// A service, the clients' use of it, and the checks of its results.
pub trait Workload: Sized {
    type Service: Service;

    /// The service in its initial state.
    fn service(&self) -> Self::Service;

    fn draw_lie(rng: &mut Rng) -> Lie;

    /// Lets a client act. It is called at every tick.
    fn tend_client(world: &mut World<Self>, client: usize);

    /// Handles the result of a request from [`World::send_request`].
    fn on_result(world: &mut World<Self>, client: usize, accepted: Accepted);

    /// Handles a replica's answer to [`World::send_query`].
    fn on_answer(_world: &mut World<Self>, _client: usize, _from: ReplicaId, _query: u32, _answer: &[u8]) {}

    /// An operation for an unordered read (R21).
    fn draw_read(rng: &mut Rng) -> Vec<u8>;

    /// The highest revision of the service that any replica has reached.
    fn revision(&self) -> u64;

    /// Whether an unordered read gives `result` at this revision.
    fn is_result(&self, operation: &[u8], result: &[u8], revision: u64) -> bool;

    /// Follows each step of an executor. `batch` is set if it has executed one. Liars too execute only committed batches.
    fn on_executor_step(_world: &mut World<Self>, _batch: Option<SequenceNumber>) {}

    /// The first thing that the clients of a healed cluster have yet to achieve.
    fn unfinished(world: &World<Self>) -> Option<(Invariant, String)>;
}
