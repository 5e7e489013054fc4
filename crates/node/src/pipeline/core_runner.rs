//! Decides which thread runs the [`Core`]: its own, or the one that has just produced a little work for it.
//!
//! Handing a vote to a sleeping thread costs more than handling it. No thread but the core's own ever waits for the lock.

use crate::pipeline::consensus::Core;
use crossbeam_channel::{Receiver, Select, Sender, bounded};
use std::sync::{Arc, Mutex, PoisonError};

/// A handle with which other threads report new input for the core.
#[derive(Clone)]
pub struct CoreRunner {
    /// `None` before the core's thread starts, and after it ends.
    core: Arc<Mutex<Option<Core>>>,
    wake: Sender<()>,
}

/// Drops the core when its thread ends, also by a panic. That closes its channels, which stops the other threads.
struct Owner<'a>(&'a Mutex<Option<Core>>);

impl Drop for Owner<'_> {
    fn drop(&mut self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

impl CoreRunner {
    /// The handle, and the channel on which the core's thread is woken.
    pub fn new() -> (Self, Receiver<()>) {
        let (wake, woken) = bounded(1);
        (Self { core: Arc::default(), wake }, woken)
    }

    pub fn wake(&self) {
        let _ = self.wake.try_send(());
    }

    /// Runs a turn of the core on this thread if it is free and the turn is short. Otherwise wakes its thread.
    pub fn run_or_wake(&self) {
        // A thread that has woken the core's thread may have queued large messages.
        let is_done =
            self.wake.is_empty() && self.core.try_lock().is_ok_and(|mut core| core.as_mut().is_some_and(Core::try_short_turn));
        if !is_done {
            self.wake();
        }
    }

    /// The core's thread. Runs until a stop is requested or another thread exits.
    pub fn run(self, core: Core) {
        let woken = core.woken.clone();
        let stop = core.stop.clone();
        let _owner = Owner(&self.core);
        core.publish_past_evidence();
        if let Ok(mut slot) = self.core.lock() {
            *slot = Some(core);
        }
        // The lock is poisoned if a turn on another thread has panicked.
        while let Ok(mut slot) = self.core.lock() {
            let Some(pause) = slot.as_mut().and_then(Core::turn) else { return };
            drop(slot);
            let mut select = Select::new();
            let wake = select.recv(&woken);
            select.recv(&stop);
            if select.ready_timeout(pause) == Ok(wake) {
                let _ = woken.try_recv();
            }
        }
    }
}
