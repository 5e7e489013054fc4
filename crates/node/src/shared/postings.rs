//! Keeps the operators' postings, and saves them in a file (R36).

use super::Shared;
use crate::clock::Clock;
use pbft_crypto::Digest;
use pbft_files::{Kind, Limit, read_bytes};
use pbft_message::{Board, BoardContext, Posting, codec};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// The name of the file in the data directory.
pub const POSTINGS_FILE: &str = "postings";
const HEADER: &[u8] = b"pbft postings 1\n";
const LIMIT: Limit = Limit { name: "the posted proposals", bytes: 4 << 20 };
const KIND: Kind = Kind { name: LIMIT.name, private: true, replaces: Some(|_| true) };
/// The pause after each write, so that a faulty operator cannot keep the disk from the journal.
const SAVE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub struct Postings {
    received: watch::Sender<Board>,
    /// Only these are reported, so an operator who sees its posting knows that it survives a restart.
    saved: watch::Sender<Board>,
    /// The revision that the executor last reported.
    pub policy_revision: AtomicU64,
}

impl Shared {
    pub fn add_posting(&self, posting: Posting, clock: Clock) {
        self.with_context(clock, |context| self.postings.received.send_if_modified(|board| board.add(posting, context)));
    }

    pub fn saved_postings(&self, clock: Clock) -> Vec<Posting> {
        self.with_context(clock, |context| self.postings.saved.borrow().postings(context))
    }

    /// The ids of the proposals that wait for approvals.
    pub fn pending_proposals(&self, clock: Clock) -> Vec<Digest> {
        self.with_context(clock, |context| self.postings.saved.borrow().pending(context).into_keys().collect())
    }

    /// Loads the file, and returns the task that keeps it up to date.
    pub fn keep_postings(self: Arc<Self>, path: PathBuf, clock: Clock) -> impl Future<Output = ()> {
        let mut board = Board::default();
        self.with_context(clock, |context| board.merge(read(&path), context));
        self.postings.saved.send_replace(board.clone());
        self.postings.received.send_replace(board);
        let mut received = self.postings.received.subscribe();
        async move {
            while received.changed().await.is_ok() {
                let board = received.borrow_and_update().clone();
                match write(path.clone(), self.with_context(clock, |context| board.postings(context))).await {
                    Ok(()) => _ = self.postings.saved.send_replace(board),
                    Err(error) => {
                        tracing::warn!(event = "postings_not_saved", %error, "cannot save the posted proposals: check the disk");
                        received.mark_changed();
                    }
                }
                sleep(SAVE_INTERVAL).await;
            }
        }
    }

    fn with_context<T>(&self, clock: Clock, work: impl FnOnce(&BoardContext<'_>) -> T) -> T {
        let policy_revision = self.postings.policy_revision.load(Ordering::Relaxed);
        work(&BoardContext { configuration: self.roster().chain.head(), policy_revision, now: clock.now().wall })
    }
}

/// A damaged file does not stop the replica, because the others hold the postings too.
fn read(path: &Path) -> Vec<Posting> {
    let bytes = read_bytes(path, LIMIT).unwrap_or_default();
    let postings = bytes.strip_prefix(HEADER).and_then(|bytes| codec::decode(bytes).ok());
    if postings.is_none() && path.exists() {
        tracing::warn!(event = "damaged_postings", "the file of posted proposals is unreadable, and is ignored: check the disk");
    }
    postings.unwrap_or_default()
}

async fn write(path: PathBuf, postings: Vec<Posting>) -> io::Result<()> {
    spawn_blocking(move || KIND.write(&path, &[HEADER, &codec::encode(&postings)].concat())).await?
}
