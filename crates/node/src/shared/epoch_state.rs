//! The epoch that the core is in, and whether a change has removed the replica (R22).

use crate::shared::publisher::Publisher;
use crate::shared::roster::Roster;
use pbft_message::Chain;
use pbft_protocol::agreement::Retirement;
use std::sync::Arc;
use tokio::sync::watch;

/// The core's roster and retirement. Tasks can wait for a change of either.
#[derive(Debug)]
pub struct EpochState {
    roster: watch::Sender<Arc<Roster>>,
    /// Set once a change has removed the replica's key.
    retirement: watch::Sender<Option<Retirement>>,
}

impl EpochState {
    pub fn new(roster: Arc<Roster>) -> Self {
        Self { roster: watch::Sender::new(roster), retirement: watch::Sender::new(None) }
    }

    pub fn roster(&self) -> Arc<Roster> {
        self.roster.borrow().clone()
    }

    pub fn watch_roster(&self) -> watch::Receiver<Arc<Roster>> {
        self.roster.subscribe()
    }

    /// The chain whose newest epoch lacks the replica's key, if a change has removed it.
    pub fn retired_by(&self) -> Option<Chain> {
        self.retirement.borrow().as_ref().map(|retirement| retirement.chain().clone())
    }

    pub fn watch_retirement(&self) -> watch::Receiver<Option<Retirement>> {
        self.retirement.subscribe()
    }
}

impl Publisher<EpochState> {
    pub fn enter(&self, roster: Arc<Roster>) {
        self.roster.send_replace(roster);
    }

    pub fn retire(&self, retirement: Retirement) {
        self.retirement.send_replace(Some(retirement));
    }
}
