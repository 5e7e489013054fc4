//! The list of capabilities, and the borrows in which a service lends them.

use super::access_control::AccessControl;
use super::clock::Clock;
use super::genesis_settings::GenesisSettings;
use super::groups::Groups;
use super::on_disk::OnDisk;
use super::queries::Queries;
use super::quota::Quota;
use super::reads::Reads;
use super::rounds::Rounds;

/// The name of a capability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Capability {
    /// See [`Reads`].
    Reads,
    /// See [`Queries`].
    Queries,
    /// See [`Clock`].
    Clock,
    /// See [`AccessControl`].
    AccessControl,
    /// See [`Quota`].
    Quota,
    /// See [`OnDisk`].
    OnDisk,
    /// See [`GenesisSettings`].
    GenesisSettings,
    /// See [`Groups`].
    Groups,
    /// See [`Rounds`].
    #[doc(hidden)]
    Rounds,
}

/// A shared borrow of one capability.
#[non_exhaustive]
pub enum CapabilityRef<'a> {
    /// See [`Reads`].
    Reads(&'a dyn Reads),
    /// See [`Queries`].
    Queries(&'a dyn Queries),
    /// See [`Clock`].
    Clock(&'a dyn Clock),
    /// See [`AccessControl`].
    AccessControl(&'a dyn AccessControl),
    /// See [`Quota`].
    Quota(&'a dyn Quota),
    /// See [`OnDisk`].
    OnDisk(&'a dyn OnDisk),
    /// See [`GenesisSettings`].
    GenesisSettings(&'a dyn GenesisSettings),
    /// See [`Groups`].
    Groups(&'a dyn Groups),
    /// See [`Rounds`].
    #[doc(hidden)]
    Rounds(&'a dyn Rounds),
}

/// An exclusive borrow of one capability.
#[non_exhaustive]
pub enum CapabilityMut<'a> {
    /// See [`Reads`].
    Reads(&'a mut dyn Reads),
    /// See [`Queries`].
    Queries(&'a mut dyn Queries),
    /// See [`Clock`].
    Clock(&'a mut dyn Clock),
    /// See [`AccessControl`].
    AccessControl(&'a mut dyn AccessControl),
    /// See [`Quota`].
    Quota(&'a mut dyn Quota),
    /// See [`OnDisk`].
    OnDisk(&'a mut dyn OnDisk),
    /// See [`GenesisSettings`].
    GenesisSettings(&'a mut dyn GenesisSettings),
    /// See [`Groups`].
    Groups(&'a mut dyn Groups),
    /// See [`Rounds`].
    #[doc(hidden)]
    Rounds(&'a mut dyn Rounds),
}
