//! [`Election`]: leader election, as a [`Lock`] whose key holds the leader's proposal.

use crate::persistent::read_until_answered;
use crate::{Error, Lease, Lock, Loss, Queue, Store, Watch};
use pbft_services::kv::{ActionResult, Command, Entry, Range, ResponseBody, StoreError, Transaction};

/// An election with a name. Candidates lead in the order of their arrival.
#[derive(Clone)]
pub struct Election {
    store: Store,
    name: Vec<u8>,
}

impl Election {
    /// Refers to an election. Nothing is sent.
    pub fn new(store: &Store, name: impl AsRef<[u8]>) -> Self {
        Self { store: store.clone(), name: name.as_ref().to_vec() }
    }

    /// Waits until this candidate leads, as [`Lock::acquire`] does. Observers then see `proposal`, such as the leader's address.
    pub async fn campaign(&self, lease: Lease, proposal: impl AsRef<[u8]>) -> Result<Leadership, Error> {
        Lock::acquire_with_value(lease, &self.name, proposal.as_ref()).await.map(Leadership)
    }

    /// The current leader's entry. Its value is the proposal, and its create revision is the fencing token.
    pub async fn leader(&self) -> Result<Option<Entry>, Error> {
        Ok(self.store.range(self.first_candidate(0)).await?.entries.pop())
    }

    /// Follows the leaders, starting with the current one.
    pub fn observe(&self) -> Observer {
        Observer { election: self.clone(), step: Step::Read(0), reported: None }
    }

    fn first_candidate(&self, revision: u64) -> Range {
        Range { revision, ..Queue::new(&self.name).first() }
    }
}

/// A won election. Dropping it resigns in the background.
pub struct Leadership(Lock);

impl Leadership {
    /// The lock behind the leadership, with its key, fencing token and guard.
    pub const fn lock(&self) -> &Lock {
        &self.0
    }

    /// Completes when the leadership can no longer be relied on.
    pub async fn lost(&self) -> Loss {
        self.0.lost().await
    }

    /// Replaces the proposal, without a new election. Fails with [`Error::Lost`] if this candidate no longer leads.
    pub async fn proclaim(&self, proposal: impl AsRef<[u8]>) -> Result<(), Error> {
        let put = Transaction { conditions: vec![self.0.guard()], success: vec![self.0.put(proposal.as_ref())], failure: vec![] };
        // Never repeated: a delayed attempt could overwrite a later proposal.
        let ResponseBody::Actions(results) = self.0.lease().store().execute(&Command::Transaction(vec![put])).await?.body else {
            return Err(Error::UnexpectedResult);
        };
        match results.first() {
            Some(ActionResult::Transaction { succeeded: true, .. }) => Ok(()),
            Some(ActionResult::Transaction { succeeded: false, .. }) => Err(Error::Lost(Loss::Ended)),
            _ => Err(Error::UnexpectedResult),
        }
    }

    /// Lets the next candidate lead.
    pub async fn resign(self) -> Result<(), Error> {
        self.0.release().await
    }
}

/// The successive leaders of an election.
pub struct Observer {
    election: Election,
    step: Step,
    /// The last result of [`next`](Self::next).
    reported: Option<Option<Entry>>,
}

enum Step {
    /// Read the leader at this revision, or at the current one if it is 0.
    Read(u64),
    /// Wait for an event that concerns the leader.
    Wait(Box<Watch>),
}

impl Observer {
    /// Waits, through outages too, for a change of the leader or its proposal, and returns the leader's entry, or `None` if nobody
    /// leads. The first call returns the current state. No change is skipped unless it was compacted. Cancelling loses nothing.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        loop {
            match self.advance().await {
                Ok(true) => return Ok(self.reported.clone().flatten()),
                Ok(false) => {}
                Err(Error::Store(StoreError::Compacted { .. })) => self.step = Step::Read(0),
                Err(error) => return Err(error),
            }
        }
    }

    /// Takes one step. Returns whether it changed `reported`.
    async fn advance(&mut self) -> Result<bool, Error> {
        let Election { store, name } = &self.election;
        match &mut self.step {
            Step::Wait(watch) => {
                let next = watch.next().await?;
                let leader = self.reported.as_ref().and_then(Option::as_ref);
                if leader.is_none_or(|leader| next.events.iter().any(|event| event.key == leader.key)) {
                    self.step = Step::Read(next.revision);
                }
                Ok(false)
            }
            &mut Step::Read(revision) => {
                let (current, mut results) = read_until_answered(store, &self.election.first_candidate(revision).into()).await?;
                let Some(ActionResult::Range(mut read)) = results.pop() else { return Err(Error::UnexpectedResult) };
                let read_at = if revision == 0 { current } else { revision };
                self.step =
                    Step::Wait(Box::new(Watch::new(&store.as_stored(), Queue::new(name).keys(), read_at.saturating_add(1))));
                let previous = self.reported.replace(read.entries.pop());
                Ok(previous != self.reported)
            }
        }
    }
}
