//! The bounded send queue of one lane.

use crate::budget::Budget;
use crate::settings::ClassSettings;
use bytes::Bytes;
use pbft_invariant::deduct;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use tokio::sync::Notify;

/// Approximate bytes that a writer takes at a time: enough to amortise a write, yet small next to the queue's limit.
const BATCH_BYTES: usize = 256 << 10;

/// Frames queued for the writer of one lane. Pushing never blocks and needs no runtime.
#[derive(Debug)]
pub(crate) struct LaneQueue {
    waiting: Mutex<Waiting>,
    pushed: Notify,
    max_bytes: usize,
    max_frames: usize,
    budget: Budget,
}

#[derive(Debug, Default)]
struct Waiting {
    frames: VecDeque<Bytes>,
    bytes: usize,
}

/// Frames that a writer passes to QUIC together. They count against the budget until the batch is dropped.
#[derive(Debug)]
pub(crate) struct Batch {
    pub frames: Vec<Bytes>,
    bytes: usize,
    budget: Budget,
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

impl LaneQueue {
    pub fn new(settings: &ClassSettings, budget: Budget) -> Self {
        Self {
            waiting: Mutex::default(),
            pushed: Notify::new(),
            // A length must fit the frame's header.
            max_bytes: settings.queue_bytes.min(u32::MAX as usize),
            max_frames: settings.queue_frames,
            budget,
        }
    }

    /// Queues a frame. Returns `false` if the queue or the budget is full.
    #[must_use]
    pub fn push(&self, frame: Bytes) -> bool {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let bytes = waiting.bytes.saturating_add(frame.len());
        if bytes > self.max_bytes || waiting.frames.len() >= self.max_frames || !self.budget.take(frame.len()) {
            return false;
        }
        waiting.bytes = bytes;
        waiting.frames.push_back(frame);
        drop(waiting);
        self.pushed.notify_one();
        true
    }

    /// Total size of the queued frames.
    pub fn bytes(&self) -> usize {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).bytes
    }

    /// Waits for a frame, then takes about [`BATCH_BYTES`] from the front of the queue. Only one writer may call this.
    pub async fn next_batch(&self) -> Batch {
        loop {
            let batch = self.take_batch();
            if !batch.frames.is_empty() {
                return batch;
            }
            self.pushed.notified().await;
        }
    }

    fn take_batch(&self) -> Batch {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let mut frames = Vec::new();
        let mut bytes = 0usize;
        while bytes < BATCH_BYTES
            && let Some(frame) = waiting.frames.pop_front()
        {
            bytes = bytes.saturating_add(frame.len());
            frames.push(frame);
        }
        deduct(&mut waiting.bytes, bytes);
        Batch { frames, bytes, budget: self.budget.clone() }
    }
}

impl Drop for LaneQueue {
    fn drop(&mut self) {
        let waiting = self.waiting.get_mut().unwrap_or_else(PoisonError::into_inner);
        self.budget.release(waiting.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::TotalBudget;

    fn queue(queue_bytes: usize, queue_frames: usize) -> LaneQueue {
        LaneQueue::new(&ClassSettings { max_frame: 1, window: 1, queue_bytes, queue_frames }, Budget::NONE)
    }

    #[test]
    fn a_queue_is_bounded_in_bytes_and_in_frames_and_empties_again() {
        let queue = queue(10, 3);
        assert!(queue.push(Bytes::from_static(&[0; 9])));
        assert!(!queue.push(Bytes::from_static(&[0; 2])));
        assert!(queue.push(Bytes::from_static(&[0; 1])));
        assert_eq!(queue.take_batch().frames.len(), 2);
        for _ in 0..3 {
            assert!(queue.push(Bytes::from_static(&[0; 1])));
        }
        assert!(!queue.push(Bytes::from_static(&[0; 1])));
        assert_eq!(queue.take_batch().frames.len(), 3);
        assert!(queue.push(Bytes::from_static(&[0; 10])));
    }

    #[test]
    fn r19_budget_is_returned_exactly() {
        let settings = ClassSettings { max_frame: 1, window: 1, queue_bytes: 100, queue_frames: 100 };
        let budget = Budget::for_client(&TotalBudget::new(20, 100), 1);
        let (queue, other) = (LaneQueue::new(&settings, budget.clone()), LaneQueue::new(&settings, budget.clone()));
        assert!(queue.push(Bytes::from_static(&[0; 5])) && queue.push(Bytes::from_static(&[0; 3])));
        let batch = queue.take_batch();
        assert!(!other.push(Bytes::from_static(&[0; 3])), "a batch being written still counts");
        drop(batch);
        assert!(other.push(Bytes::from_static(&[0; 10])) && !queue.push(Bytes::from_static(&[0; 1])));
        drop(other);
        assert!(budget.take(10) && !budget.take(1));
    }

    #[test]
    fn a_long_queue_is_taken_in_batches_in_order() {
        let queue = queue(1 << 30, 1 << 20);
        for fill in 0..10 {
            assert!(queue.push(Bytes::from(vec![fill; 100 << 10])));
        }
        let first = queue.take_batch();
        assert_eq!(first.frames.iter().map(|frame| frame[0]).collect::<Vec<_>>(), [0, 1, 2]);
        assert_eq!(queue.take_batch().frames[0][0], 3);
    }
}
