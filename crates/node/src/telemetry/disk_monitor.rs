//! Samples the free disk space on its own thread: on a hung file system the query blocks, and observers must not.

use crate::shared::watchdog::{Watchdog, Worker};
use crate::telemetry::disk_space::{DiskSpace, disk_space};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The latest sample of the data directory's file system.
#[derive(Default)]
pub struct DiskMonitor(Arc<Mutex<Option<DiskSpace>>>);

impl DiskMonitor {
    /// Starts the thread, which exits after the monitor is dropped.
    pub fn start(data: PathBuf, watchdog: Arc<Watchdog>) -> io::Result<Self> {
        let monitor = Self::default();
        let latest = Arc::downgrade(&monitor.0);
        let sample = move || {
            while let Some(latest) = latest.upgrade() {
                let watch = watchdog.watch(Worker::DiskMonitor);
                let space = disk_space(&data);
                drop(watch);
                *latest.lock().unwrap_or_else(PoisonError::into_inner) = space;
                std::thread::sleep(SAMPLE_INTERVAL);
            }
        };
        std::thread::Builder::new().name("disk-monitor".to_owned()).spawn(sample)?;
        Ok(monitor)
    }

    pub fn space(&self) -> Option<DiskSpace> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
