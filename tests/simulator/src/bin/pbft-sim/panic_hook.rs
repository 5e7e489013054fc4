//! A panic hook that records the location of a panic instead of printing it.

use std::panic::PanicHookInfo;
use std::sync::{Arc, Mutex, PoisonError};

type Hook = Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>;

/// Suppresses panic output until dropped, because the simulator reports panics as violations.
pub struct PanicCapture {
    before: Option<Hook>,
    location: Arc<Mutex<Option<String>>>,
}

impl PanicCapture {
    pub fn begin() -> Self {
        let before = Some(std::panic::take_hook());
        let location = Arc::new(Mutex::new(None));
        let kept = Arc::clone(&location);
        std::panic::set_hook(Box::new(move |panic| {
            *kept.lock().unwrap_or_else(PoisonError::into_inner) = panic.location().map(ToString::to_string);
        }));
        Self { before, location }
    }

    /// Takes the location of the latest panic since the previous call, if any.
    pub fn take_location(&self) -> Option<String> {
        self.location.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Drop for PanicCapture {
    fn drop(&mut self) {
        // `set_hook` must not be called from a panicking thread.
        if let (Some(before), false) = (self.before.take(), std::thread::panicking()) {
            std::panic::set_hook(before);
        }
    }
}
