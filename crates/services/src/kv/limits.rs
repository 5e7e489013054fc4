//! The store's size limits.

use pbft_message::ServiceParameters;

/// The size of the largest request that etcd accepts by default.
const ETCD_REQUEST_BYTES: usize = 3 << 19;

/// The size limits derived from the genesis.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    pub(super) key_bytes: usize,
    /// The limit on values in operations.
    pub(super) value_bytes: usize,
    /// The limit on values in commands.
    pub(super) command_value_bytes: usize,
    pub(super) range_entries: usize,
    pub(super) result_bytes: usize,
}

/// The size limit of a value in a command.
pub fn max_command_value_bytes(parameters: &ServiceParameters) -> usize {
    Limits::new(parameters).command_value_bytes
}

impl Limits {
    pub(super) fn new(parameters: &ServiceParameters) -> Self {
        // A genesis with the default sizes accepts all that etcd does. Any other choice is kept.
        let sizes = |of: &ServiceParameters| (of.max_key_bytes, of.max_value_bytes, of.max_result_bytes);
        let is_default = sizes(parameters) == sizes(&ServiceParameters::default());
        Self {
            command_value_bytes: if is_default { ETCD_REQUEST_BYTES } else { parameters.max_value_bytes },
            key_bytes: parameters.max_key_bytes,
            value_bytes: parameters.max_value_bytes,
            range_entries: parameters.max_range_entries,
            result_bytes: parameters.max_result_bytes,
        }
    }
}
