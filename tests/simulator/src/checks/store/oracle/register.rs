//! Passes the executor's events to the store, and checks the pages of its register (R37).

use super::Oracle;
use crate::checks::invariant::Invariant;
use crate::checks::situation::Situation;
use crate::checks::store::model::Registered;
use pbft_message::{AccessEvent, Change, ClientId};
use pbft_protocol::service::{AccessControl, Context, PreauthorisedClients};
use pbft_services::kv::{RegisterQuery, Response, ResponseBody, StoreError};

impl Oracle {
    pub fn record_change(&mut self, context: &Context, change: &Change, approvers: Vec<ClientId>) {
        if self.model.version() >= 5 {
            self.model.time = context.time;
            self.model.register_configuration_change(change, &approvers, context.client);
            self.report(context, &AccessEvent::ConfigurationChange { change: change.clone(), approvers });
        }
    }

    /// Ends the pending joint writes and the approvals of a client that is shut out.
    pub fn revoke_client(&mut self, context: &Context, client: ClientId) {
        if self.model.version() < 5 {
            return;
        }
        self.situations.reach_if(self.model.has_pending_approval_of(client), Situation::ApproverSuspended);
        self.report(context, &AccessEvent::Revocation(vec![client]));
        self.end_joint_writes_of(client);
    }

    pub(super) fn end_joint_writes_of(&mut self, client: ClientId) {
        for id in self.model.cancel_joint_writes_of(client) {
            self.end_lease(id);
        }
    }

    fn report(&mut self, context: &Context, event: &AccessEvent) {
        let result = self.stores.call(|store| store.handle_access_event(context, event.clone(), &mut PreauthorisedClients));
        self.verdict.expect(result.is_ok(), Invariant::RegisterIsExact, || format!("the store answers {result:?} to {event:?}"));
    }

    /// Simulated clients ask for few entries, so one page must hold them all.
    pub(super) fn follow_register(&self, query: &RegisterQuery, found: &Result<Response, StoreError>) {
        let expected = self.model.registered(self.model.sender.as_ref(), query);
        let listed: Option<Vec<Registered>> = match found {
            Ok(Response { body: ResponseBody::Register(page), .. }) if page.next.is_none() => {
                Some(page.entries.iter().map(Registered::of).collect())
            }
            _ => None,
        };
        self.situations.reach_if(!expected.is_empty(), Situation::RegisterListed);
        self.verdict.expect(listed.as_ref() == Some(&expected), Invariant::RegisterIsExact, || {
            format!("{query:?} gave {found:?}; the model gives {expected:?}")
        });
    }
}
