//! Ctrl-C handling for `pbft-sim`.

use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Records Ctrl-C. The first one stops the run after the seeds in progress; the second exits immediately.
pub struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub fn listen() -> Result<Self, Failure> {
        let received = Arc::new(AtomicBool::new(false));
        let (flag, runtime) = (Arc::clone(&received), tokio::runtime::Builder::new_current_thread().enable_io().build());
        let runtime = runtime.map_err(Failure::io)?;
        std::thread::spawn(move || {
            runtime.block_on(async {
                while tokio::signal::ctrl_c().await.is_ok() {
                    if flag.swap(true, Ordering::Relaxed) {
                        std::process::exit(ExitCode::Interrupted as i32);
                    }
                }
            });
        });
        Ok(Self(received))
    }

    pub fn received(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
