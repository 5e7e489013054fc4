//! Keeps one peer connected, whichever side has dialled.

use super::attempt::{Connector, Established};
use super::race::Race;
use super::silence::{Silence, TICK};
use crate::connection::{self, Ended};
use crate::contest::OWN_KEY_USED_TWICE;
use crate::dial_problem::{DialFailure, DialProblem};
use crate::fault::Fault;
use crate::route::Route;
use crate::shared::{Shared, Turn};
use crate::table::Link;
use pbft_crypto::PublicKey;
use quinn::Connection;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The time for which the side that dials second waits for the other. It exceeds the longest pause between two rounds of attempts,
/// so that both seldom dial at once.
const HEAD_START: Duration = Duration::from_millis(2500);

/// A guard that keeps a connection up. Dropping it closes the connection that it has dialled, and stops reconnecting.
#[derive(Debug)]
#[must_use = "dropping it closes the connection"]
pub struct Dial {
    pub(crate) _stop: DropGuard,
}

/// The task that keeps a connection to one peer up.
pub(crate) struct Dialler {
    shared: Arc<Shared>,
    peer: PublicKey,
    race: Race,
    stop: CancellationToken,
}

impl Dialler {
    pub fn new(shared: Arc<Shared>, peer: PublicKey, route: Route, stop: CancellationToken) -> Result<Self, rustls::Error> {
        let connector = Connector::new(shared.clone(), peer, route)?;
        Ok(Self { shared, peer, race: Race::new(Arc::new(connector)), stop })
    }

    /// Connects whenever there is no working connection in either direction, until stopped.
    pub async fn maintain(mut self, turn: Turn) {
        let head_start = if turn == Turn::Second { HEAD_START } else { Duration::ZERO };
        let stop = self.stop.clone();
        self.race.begin_after(head_start);
        let mut next = None;
        while !stop.is_cancelled() {
            next = if let Some(link) = self.link() {
                // If the peer has connected meanwhile, its connection stays. Dropping ours closes it.
                drop(next);
                stop.run_until_cancelled(self.follow(&link, head_start)).await.flatten()
            } else if let Some(established) = next {
                self.run(established).await
            } else {
                stop.run_until_cancelled(self.connect()).await.flatten()
            };
        }
    }

    /// Dials until it succeeds. Returns `None` if the peer connects first.
    async fn connect(&mut self) -> Option<Established> {
        loop {
            tokio::select! {
                established = self.race.run() => return Some(established),
                () = sleep(TICK) => {}
            }
            if self.link().is_some() {
                return None;
            }
        }
    }

    /// Waits for the end of a connection that the peer has dialled. Returns its replacement, if it fell silent.
    async fn follow(&mut self, link: &Link, head_start: Duration) -> Option<Established> {
        self.race.cancel();
        self.shared.problems.set(self.peer, None);
        let replacement = tokio::select! {
            _ = link.finished.wait() => None,
            replacement = self.replace(&link.connection, HEAD_START) => Some(replacement),
        };
        if replacement.is_some() {
            link.close(Fault::Silent);
            link.finished.wait().await;
        }
        self.shared.problems.set(self.peer, None);
        self.race.begin_after(head_start);
        replacement
    }

    /// Runs a connection that this side has dialled. Returns its replacement, if it fell silent.
    async fn run(&mut self, established: Established) -> Option<Established> {
        let shared = self.shared.clone();
        let stop = self.stop.clone();
        let connection = established.connection.clone();
        let mut running = pin!(connection::run(&shared, connection.clone(), &stop));
        let replacement = tokio::select! {
            ended = &mut running => {
                self.record(&ended);
                None
            }
            replacement = self.replace(&connection, Duration::ZERO) => Some(replacement),
        };
        if replacement.is_some() {
            match self.link().filter(|link| link.connection.stable_id() == connection.stable_id()) {
                Some(link) => link.close(Fault::Silent),
                None => Fault::Silent.close(&connection),
            }
            running.await;
            shared.problems.set(self.peer, None);
        }
        if shared.lingers() {
            established.close().await;
        } else {
            stop.run_until_cancelled(established.close()).await;
        }
        replacement
    }

    /// Dials, after `pause`, whenever `connection` is silent. Completes if the peer answers a new attempt while that lasts.
    ///
    /// Silence alone ends no connection. If the link is only slow or is down for a moment, the new attempts fare no better.
    async fn replace(&mut self, connection: &Connection, pause: Duration) -> Established {
        let mut silence = Silence::default();
        loop {
            silence.begins(connection).await;
            self.race.handle_silence(pause);
            let established = tokio::select! {
                established = self.race.run() => Some(established),
                () = silence.ends(connection) => None,
            };
            match established {
                Some(established) if silence.holds(connection) => return established,
                _ => self.race.cancel(),
            }
        }
    }

    /// Publishes the reason why a connection did not come up, or that it did.
    fn record(&mut self, ended: &Ended) {
        let peer = self.peer;
        // A clone is refused only after the hellos, so its connection was up briefly.
        let is_clone = ended.fault.is_remote(&Fault::KeyUsedTwice) && self.link().is_none();
        let has_failed = is_clone || ended.was_up.is_zero();
        let failure = has_failed.then(|| DialFailure::from(DialProblem::from_fault(&ended.fault)));
        self.shared.problems.set(peer, failure.clone());
        self.race.handle_end(ended.was_up, failure);
        if is_clone {
            self.shared.own_contest.record();
            tracing::error!(event = OWN_KEY_USED_TWICE, ?peer, "a peer reports that this replica's key is in use twice");
        }
    }

    /// The peer's connection that is up.
    fn link(&self) -> Option<Arc<Link>> {
        self.shared.table.of_peer(&self.peer).pop()
    }
}
