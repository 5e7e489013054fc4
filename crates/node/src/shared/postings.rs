//! Keeps the operators' postings, and saves them in a file (R36).

use crate::clock::Clock;
use crate::shared::epoch_state::EpochState;
use crate::shared::executor_state::ExecutorState;
use crate::shared::publisher::Publisher;
use pbft_crypto::Digest;
use pbft_message::{Board, BoardContext, Posting, codec};
use pbft_os::{Kind, read_bytes};
use pbft_text::Limit;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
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

/// The proposals that operators have posted.
#[derive(Debug)]
pub struct Postings {
    received: watch::Sender<Board>,
    /// Only these are reported, so an operator who sees its posting knows that it survives a restart.
    saved: watch::Sender<Board>,
    epoch: Arc<EpochState>,
    executor: Arc<ExecutorState>,
    clock: Clock,
}

impl Postings {
    /// A posting is valid only for the current epoch, the executor's policy revision and a limited time.
    pub fn new(epoch: Arc<EpochState>, executor: Arc<ExecutorState>, clock: Clock) -> Self {
        Self { received: watch::Sender::default(), saved: watch::Sender::default(), epoch, executor, clock }
    }

    pub fn saved(&self) -> Vec<Posting> {
        self.with_context(|context| self.saved.borrow().postings(context))
    }

    /// The ids of the proposals that wait for approvals.
    pub fn pending_proposals(&self) -> Vec<Digest> {
        self.with_context(|context| self.saved.borrow().pending(context).into_keys().collect())
    }

    fn with_context<T>(&self, work: impl FnOnce(&BoardContext<'_>) -> T) -> T {
        let revisions = self.executor.revisions();
        let roster = self.epoch.roster();
        work(&BoardContext { configuration: roster.chain.head(), revisions, now: self.clock.now().wall })
    }
}

impl Publisher<Postings> {
    pub fn add(&self, posting: Posting) {
        self.with_context(|context| self.received.send_if_modified(|board| board.add(posting, context)));
    }

    /// Loads the file, and returns the task that keeps it up to date.
    pub fn keep_in(&self, path: PathBuf) -> impl Future<Output = ()> + use<> {
        let mut board = Board::default();
        self.with_context(|context| board.merge(read(&path), context));
        self.saved.send_replace(board.clone());
        self.received.send_replace(board);
        let mut received = self.received.subscribe();
        let postings = self.reader();
        async move {
            while received.changed().await.is_ok() {
                let board = received.borrow_and_update().clone();
                match write(path.clone(), postings.with_context(|context| board.postings(context))).await {
                    Ok(()) => _ = postings.saved.send_replace(board),
                    Err(error) => {
                        tracing::warn!(event = "postings_not_saved", %error, "cannot save the posted proposals: check the disk");
                        received.mark_changed();
                    }
                }
                sleep(SAVE_INTERVAL).await;
            }
        }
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
