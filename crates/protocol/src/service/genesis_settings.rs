//! The capability of starting with the version in the genesis.

/// Marks a service that starts with the version in the [settings of its genesis](pbft_message::Genesis::service_settings).
///
/// It matters only if the genesis names the default service. Another service may run on such a genesis, and then stays at version 1
/// until the operators raise the version above that of the genesis.
pub trait GenesisSettings {}
