//! The trait that every replicated service implements.

use super::capability::{Capability, CapabilityMut, CapabilityRef};
use super::context::Context;
use super::snapshot::{RestoreError, Snapshot};
use std::any::Any;
use std::sync::Arc;

/// A deterministic state machine to replicate. The [module](super) gives the rules and an example.
pub trait Service: Any + Send {
    /// Runs one operation and returns its result, in at most `context.max_result_bytes` bytes.
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8>;

    /// An immutable snapshot of the current state, which is read while execution continues. It should be cheap: share
    /// data instead of copying it.
    fn snapshot(&self) -> Arc<dyn Snapshot>;

    /// Replaces the whole state. The chunks are authentic: a quorum signed their root.
    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError>;

    /// The indices of the chunks that may have changed since the last call or [`restore`](Self::restore).
    /// The default returns all of them.
    fn changed_chunks(&mut self) -> Vec<u32> {
        (0..self.snapshot().chunk_count()).collect()
    }

    /// The highest version of the service that this code implements. A service starts with version 1, and the operators
    /// raise it once the replicas run newer code (R22).
    fn max_version(&self) -> u32 {
        1
    }

    /// Switches to the behaviour of a version above 1. All replicas call it between the same two batches. It is called again at
    /// each later change and after each [`restore`](Self::restore), so repeating it must have no effect.
    fn set_version(&mut self, _version: u32) {}

    /// Lends a capability, if the service has it. Write [`capabilities!`](crate::capabilities) instead of this method and the next.
    fn capability(&self, _wanted: Capability) -> Option<CapabilityRef<'_>> {
        None
    }

    /// Lends a capability for calls that may change the state.
    fn capability_mut(&mut self, _wanted: Capability) -> Option<CapabilityMut<'_>> {
        None
    }
}

#[deny(clippy::missing_trait_methods)]
impl<S: Service + ?Sized> Service for Box<S> {
    fn execute(&mut self, context: &Context, operation: &[u8]) -> Vec<u8> {
        (**self).execute(context, operation)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        (**self).snapshot()
    }

    fn restore(&mut self, chunks: Vec<Vec<u8>>) -> Result<(), RestoreError> {
        (**self).restore(chunks)
    }

    fn changed_chunks(&mut self) -> Vec<u32> {
        (**self).changed_chunks()
    }

    fn max_version(&self) -> u32 {
        (**self).max_version()
    }

    fn set_version(&mut self, version: u32) {
        (**self).set_version(version);
    }

    fn capability(&self, wanted: Capability) -> Option<CapabilityRef<'_>> {
        (**self).capability(wanted)
    }

    fn capability_mut(&mut self, wanted: Capability) -> Option<CapabilityMut<'_>> {
        (**self).capability_mut(wanted)
    }
}
