//! The suspicions that each replica holds and has heard of (R10).

use pbft_message::View;
use std::collections::BTreeMap;
use std::time::Duration;

/// The suspicions and view changes of the correct replicas since the run began.
#[derive(Clone, Debug, Default)]
pub struct Suspicions {
    /// The number of times that each replica suspected a primary or left a view.
    pub counts: BTreeMap<u32, u64>,
    /// The highest view that any of them requested or entered.
    pub highest: View,
    /// The view whose new-view message each replica awaits, and the deadline on its own clock.
    pub new_view_deadlines: BTreeMap<u32, (View, Duration)>,
    /// The number of states that each replica fetched and installed.
    pub installs: BTreeMap<u32, u64>,
}
