//! Typed access to the capabilities of any service.

use super::access_control::AccessControl;
use super::capability::{Capability, CapabilityMut, CapabilityRef};
use super::clock::Clock;
use super::groups::Groups;
use super::on_disk::OnDisk;
use super::queries::Queries;
use super::quota::Quota;
use super::reads::Reads;
use super::rounds::Rounds;
use super::snapshot::{RestoreError, read_chunk};
use super::state_machine::Service;
use pbft_chunkmap::Chunk;

/// The methods with which a caller reaches a service's capabilities. Every service has them, and each `as_` method returns `None`
/// if the service lacks the capability.
pub trait Capabilities: Service {
    /// Whether the service has a capability.
    fn has(&self, capability: Capability) -> bool {
        self.capability(capability).is_some()
    }

    /// The service's [`Reads`].
    fn as_reads(&self) -> Option<&dyn Reads> {
        let CapabilityRef::Reads(found) = self.capability(Capability::Reads)? else { return None };
        Some(found)
    }

    /// The service's [`Queries`].
    fn as_queries(&self) -> Option<&dyn Queries> {
        let CapabilityRef::Queries(found) = self.capability(Capability::Queries)? else { return None };
        Some(found)
    }

    /// The service's [`Clock`].
    fn as_clock(&self) -> Option<&dyn Clock> {
        let CapabilityRef::Clock(found) = self.capability(Capability::Clock)? else { return None };
        Some(found)
    }

    /// The service's [`Clock`], to change it.
    fn as_clock_mut(&mut self) -> Option<&mut dyn Clock> {
        let CapabilityMut::Clock(found) = self.capability_mut(Capability::Clock)? else { return None };
        Some(found)
    }

    /// The service's [`AccessControl`].
    fn as_access_control(&self) -> Option<&dyn AccessControl> {
        let CapabilityRef::AccessControl(found) = self.capability(Capability::AccessControl)? else { return None };
        Some(found)
    }

    /// The service's [`AccessControl`], to change it.
    fn as_access_control_mut(&mut self) -> Option<&mut dyn AccessControl> {
        let CapabilityMut::AccessControl(found) = self.capability_mut(Capability::AccessControl)? else { return None };
        Some(found)
    }

    /// The service's [`Quota`].
    fn as_quota(&self) -> Option<&dyn Quota> {
        let CapabilityRef::Quota(found) = self.capability(Capability::Quota)? else { return None };
        Some(found)
    }

    /// The service's [`Quota`], to change it.
    fn as_quota_mut(&mut self) -> Option<&mut dyn Quota> {
        let CapabilityMut::Quota(found) = self.capability_mut(Capability::Quota)? else { return None };
        Some(found)
    }

    /// The service's [`OnDisk`].
    fn as_on_disk(&self) -> Option<&dyn OnDisk> {
        let CapabilityRef::OnDisk(found) = self.capability(Capability::OnDisk)? else { return None };
        Some(found)
    }

    /// The service's [`OnDisk`], to change it.
    fn as_on_disk_mut(&mut self) -> Option<&mut dyn OnDisk> {
        let CapabilityMut::OnDisk(found) = self.capability_mut(Capability::OnDisk)? else { return None };
        Some(found)
    }

    /// The service's [`Groups`].
    fn as_groups_mut(&mut self) -> Option<&mut dyn Groups> {
        let CapabilityMut::Groups(found) = self.capability_mut(Capability::Groups)? else { return None };
        Some(found)
    }

    /// The service's [`Rounds`].
    #[doc(hidden)]
    fn as_rounds(&self) -> Option<&dyn Rounds> {
        let CapabilityRef::Rounds(found) = self.capability(Capability::Rounds)? else { return None };
        Some(found)
    }

    /// The service's [`Rounds`], to change it.
    #[doc(hidden)]
    fn as_rounds_mut(&mut self) -> Option<&mut dyn Rounds> {
        let CapabilityMut::Rounds(found) = self.capability_mut(Capability::Rounds)? else { return None };
        Some(found)
    }

    /// Replaces the whole state by chunks that may be on disk. For a service without [`OnDisk`], it reads them all.
    fn restore_chunks(&mut self, chunks: Vec<Chunk>) -> Result<(), RestoreError> {
        if let Some(on_disk) = self.as_on_disk_mut() {
            return on_disk.restore_stored(chunks);
        }
        let read = (0..).zip(chunks).map(|(index, chunk)| read_chunk(index, chunk));
        self.restore(read.collect::<Result<_, _>>()?)
    }
}

impl<S: Service + ?Sized> Capabilities for S {}
