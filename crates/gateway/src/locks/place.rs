//! A contender's place in the queue of a lock or an election.

use crate::api::{Api, outlast_outage, signed};
use crate::errors::{EtcdError, unexpected_result};
use crate::watch::{Hub, KeyWatch};
use bytes::Bytes;
use pbft_kv::Queue;
use pbft_message::Blob;
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, KeyRange, LeaseId, Operand, Put, Range, Relation, ResponseBody, Standing, Ticket,
    Transaction,
};
use std::sync::Arc;
use tokio::runtime::Handle;
use tonic::Status;

/// A contender's key. Dropping this deletes it, unless the client may hold the lock.
pub struct Place {
    api: Arc<Api>,
    queue: Queue,
    ticket: Ticket,
    /// The revision of this call's put. Each call writes the key again, so that the late clean-up of a cancelled one cannot release
    /// a lock that its repetition holds.
    written: u64,
    /// Whether the client may believe that it holds the lock, so that the key must stay.
    may_be_held: bool,
    /// Whether the put found no other contender, which spares a free lock its second round trip.
    was_alone: bool,
}

impl Place {
    /// Joins the queue, or resumes the place that the lease has in it.
    pub async fn take(api: &Arc<Api>, queue: Queue, lease: LeaseId, value: Bytes) -> Result<Self, Status> {
        let (api, key) = (api.clone(), Blob::from(queue.key_of(lease)));
        let put = Put { key: key.clone(), value: Some(Blob(value)), lease: Some(lease), previous: false };
        // The replaced entry itself may be sealed for others.
        let own = Range { keys_only: true, ..Range::new(KeyRange::key(&key)) };
        let second = Range { offset: 1, limit: 1, keys_only: true, ..Range::new(queue.keys()) };
        let join =
            Transaction { success: vec![Action::Range(own), Action::Put(put), Action::Range(second)], ..Transaction::default() };
        // A task of its own, so that the key is deleted even if the call is cancelled during the put.
        let joined = tokio::spawn(async move {
            let ResponseBody::Actions(mut results) = api.execute(Command::Transaction(vec![join])).await?.body else {
                return Err(unexpected_result());
            };
            let was_alone = matches!(results.pop(), Some(ActionResult::Range(second)) if second.entries.is_empty());
            let Some(ActionResult::Put { revision, .. }) = results.pop() else { return Err(unexpected_result()) };
            let Some(ActionResult::Range(own)) = results.pop() else { return Err(unexpected_result()) };
            let created = own.entries.first().map_or(revision, |previous| previous.create_revision);
            Ok(Self {
                api,
                queue,
                ticket: Ticket { key, token: created },
                written: revision,
                may_be_held: created < revision,
                was_alone,
            })
        });
        joined.await.map_err(|_| EtcdError::Stopped)?
    }

    /// Waits, through outages too, until no earlier contender is left. Returns the revision at which that held.
    pub async fn wait_until_first(&mut self, hub: &Arc<Hub>) -> Result<u64, Status> {
        if self.was_alone {
            return Ok(self.written);
        }
        loop {
            let response = outlast_outage(|| self.api.execute(self.ticket.find_standing(self.queue.keys()))).await?;
            let revision = response.revision;
            let ResponseBody::Actions(results) = response.body else { return Err(unexpected_result()) };
            let predecessor = match Standing::of(&results) {
                Standing::First => return Ok(revision),
                Standing::Behind(key) => key,
                Standing::Lost => return Err(Status::unknown("mutex: session is expired")),
            };
            self.may_be_held = false;
            let mut watch = KeyWatch::after(revision, self.queue.keys(), &self.api, hub).await?;
            while let Some(events) = watch.next().await? {
                if events.iter().any(|event| self.ticket.is_woken_by(event, &predecessor)) {
                    break;
                }
            }
        }
    }

    /// Leaves the key to the client. Returns it with the revision that created it.
    pub fn keep(mut self) -> (Blob, u64) {
        self.may_be_held = true;
        (self.ticket.key.clone(), self.ticket.token)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.may_be_held, Handle::try_current()) {
            let (api, key, written) = (self.api.clone(), self.ticket.key.clone(), signed(self.written));
            // The condition makes it safe to repeat. If the deletion is denied, the key ends with its lease.
            runtime.spawn(async move { outlast_outage(|| run_if(&api, &key, Operand::ModRevision(written), delete(&key))).await });
        }
    }
}

pub fn delete(key: &[u8]) -> Action {
    Action::Delete { keys: KeyRange::key(key), previous: false }
}

/// Runs an action if a field of `key` is as expected. Returns the store's revision, and the action's result if it ran.
pub async fn run_if(api: &Api, key: &[u8], expected: Operand, action: Action) -> Result<(u64, Option<ActionResult>), Status> {
    let conditions = vec![Condition { keys: KeyRange::key(key), relation: Relation::Equal, operand: expected }];
    let response =
        api.execute(Command::Transaction(vec![Transaction { conditions, success: vec![action], failure: Vec::new() }])).await?;
    let ResponseBody::Actions(results) = response.body else { return Err(unexpected_result()) };
    Ok((response.revision, results.into_iter().nth(1)))
}
