//! Measures the length of channels for metrics and `/status`.

use crossbeam_channel::Receiver;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Observes a bounded channel through a weak reference, so that each end still notices when the other is dropped.
pub struct QueueGauge {
    pub name: &'static str,
    pub limit: usize,
    length: Box<dyn Fn() -> Option<usize> + Send + Sync>,
}

impl QueueGauge {
    /// Observes a crossbeam channel through its receiver.
    pub fn crossbeam<T: Send + 'static>(name: &'static str, receiver: &Arc<Receiver<T>>) -> Self {
        let (limit, receiver) = (receiver.capacity().unwrap_or(usize::MAX), Arc::downgrade(receiver));
        Self { name, limit, length: Box::new(move || Some(receiver.upgrade()?.len())) }
    }

    /// Observes a tokio channel through its sender.
    pub fn tokio<T: Send + 'static>(name: &'static str, sender: &mpsc::Sender<T>) -> Self {
        let (limit, sender) = (sender.max_capacity(), sender.downgrade());
        Self { name, limit, length: Box::new(move || sender.upgrade().map(|sender| limit.saturating_sub(sender.capacity()))) }
    }

    /// The number of queued items, or 0 once the observed end is dropped.
    pub fn length(&self) -> usize {
        (self.length)().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crossbeam_gauge_measures_without_keeping_the_channel_open() {
        let (sender, receiver) = crossbeam_channel::bounded(3);
        let receiver = Arc::new(receiver);
        let queue = QueueGauge::crossbeam("core", &receiver);
        sender.send(()).unwrap();
        sender.send(()).unwrap();
        assert_eq!((queue.length(), queue.limit), (2, 3));
        drop(receiver);
        assert!(sender.send(()).is_err());
        assert_eq!(queue.length(), 0);
    }

    #[test]
    fn tokio_gauge_measures_without_keeping_the_channel_open() {
        let (sender, mut receiver) = mpsc::channel(2);
        let queue = QueueGauge::tokio("network", &sender);
        sender.try_send(()).unwrap();
        assert_eq!((queue.length(), queue.limit), (1, 2));
        drop(sender);
        assert_eq!(receiver.try_recv(), Ok(()));
        assert_eq!(receiver.try_recv(), Err(mpsc::error::TryRecvError::Disconnected));
    }
}
