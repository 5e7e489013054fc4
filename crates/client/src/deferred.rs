//! Lets one task handle the messages of many others together.
//!
//! The first sender wakes the receiving task, which tokio runs next, even if that task has called `yield_now`. It would then handle
//! every message alone.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// Runs `future`, but after each wake-up first lets the other tasks run that are ready.
pub async fn deferred<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let mut should_yield = false;
    poll_fn(|context| {
        should_yield = !should_yield;
        if should_yield {
            // A task that wakes itself goes to the end of the queue.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        future.as_mut().poll(context)
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc::unbounded_channel;
    use tokio::task::{spawn, yield_now};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_results_of_tasks_that_are_ready_together_arrive_together() {
        let scenario = spawn(async {
            let (sender, mut receiver) = unbounded_channel();
            let connection = spawn(deferred(async move { receiver.recv_many(&mut Vec::new(), 100).await }));
            yield_now().await;
            for sender in vec![sender; 10] {
                spawn(async move { sender.send(()) });
            }
            connection.await.unwrap()
        });
        assert_eq!(scenario.await.unwrap(), 10);
    }
}
