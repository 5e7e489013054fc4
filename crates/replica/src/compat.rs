//! Deprecated names of renamed public items.

use crate::{EpochNotice, ExecutionStage, ExecutorCommand, FromExecutor, RecordLocation, executor_command};
use pbft_message::View;
use pbft_protocol::Now;
use pbft_protocol::agreement::{Action, Replica};
use pbft_protocol::service::Service;
use pbft_storage::Disk;

#[deprecated(note = "renamed to `ExecutorCommand`")]
pub use crate::ExecutorCommand as Order;

/// Former name of [`ExecutionStage`].
#[deprecated(note = "renamed to `ExecutionStage`")]
pub type Execution<S, D> = ExecutionStage<S, D>;

/// Former name of [`RecordLocation`].
#[deprecated(note = "renamed to `RecordLocation`")]
pub type RecordPlace = RecordLocation;

/// Former name of [`executor_command`].
#[deprecated(note = "renamed to `executor_command`")]
pub fn order_of(action: &Action, view: View) -> Option<ExecutorCommand> {
    executor_command(action, view)
}

impl<S: Service, D: Disk> ExecutionStage<S, D> {
    /// Former name of [`waits_for_space`](Self::waits_for_space).
    #[deprecated(note = "renamed to `waits_for_space`")]
    pub const fn waits_for_room(&self) -> bool {
        self.waits_for_space()
    }
}

impl EpochNotice {
    /// Former name of [`deliver`](Self::deliver).
    #[deprecated(note = "renamed to `deliver`")]
    pub fn tell(self, replica: &mut Replica, now: Now) {
        self.deliver(replica, now);
    }
}

impl FromExecutor {
    /// Former name of [`deliver`](Self::deliver).
    #[deprecated(note = "renamed to `deliver`")]
    pub fn tell(self, replica: &mut Replica, now: Now) {
        self.deliver(replica, now);
    }
}
