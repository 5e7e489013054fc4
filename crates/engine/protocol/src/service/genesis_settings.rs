//! The capability of starting with the version in the genesis.

/// Marks a service that starts with the version in the [settings of its genesis](pbft_message::Genesis::service_settings).
///
/// Any other service may run on a genesis that was written for such a one. It then stays at version 1 until the operators raise the
/// version above that of the genesis.
pub trait GenesisSettings {}
