//! Checks that the store refuses exactly what the model forbids, and follows the changes of rights (R28, R29).

use super::Oracle;
use crate::checks::invariant::Invariant;
use crate::checks::situation::Situation;
use crate::checks::store::model::access::{Access, Keys, Sender};
use pbft_crypto::Digest;
use pbft_message::{AccessEvent, ClientId, Genesis, PolicyChange, PolicyRefusal, codec};
use pbft_protocol::service::{AccessControl, Context, PreauthorisedClients};
use pbft_services::kv::{
    AccountEdit, AuthCommand, Command, Founders, JointState, KvResult, LeaseId, Login, Operation, PolicyEdit, RegisterScope,
    Response, ResponseBody, StoreError,
};
use std::rc::Rc;

impl Oracle {
    pub(super) fn admit_founders(&mut self, genesis: &Genesis) {
        let Some(founders) = Founders::of(genesis) else { return };
        let context = self.observer_context(0);
        self.stores.call(|store| store.close_policy());
        let result = self.stores.call(|store| store.change_policy(&context, &founders.encode(), &mut PreauthorisedClients));
        self.verdict.expect(result.is_ok(), Invariant::RightsHold, || format!("the store answers {result:?} to {founders:?}"));
        self.model.access = Rc::new(Access::of_founders(&genesis.clients, genesis.service_settings().quota_bytes));
    }

    /// Applies a change whose edits the operators have drawn for this revision of the policy.
    pub fn change_policy(
        &mut self,
        context: &Context,
        change: &PolicyChange,
        approvers: Vec<ClientId>,
    ) -> Result<(), PolicyRefusal> {
        let has_register = self.model.version() >= 5;
        let event = AccessEvent::PolicyChange { change: change.clone(), approvers: approvers.clone() };
        let result = self.stores.call(|store| {
            if has_register {
                store.handle_access_event(context, event.clone(), &mut PreauthorisedClients)
            } else {
                store.change_policy(context, &change.edits, &mut PreauthorisedClients)
            }
        });
        if self.may_be_busy && result == Err(PolicyRefusal::Busy) {
            return result;
        }
        self.may_be_busy |= result.is_err();
        let edits: Vec<PolicyEdit> = codec::decode(&change.edits).unwrap();
        let expected = self.model.access.edited(&edits, self.model.version());
        self.verdict.expect(result.is_ok() == expected.is_some(), Invariant::RightsHold, || {
            format!("the store answers {result:?} to {edits:?}")
        });
        if let Some(access) = expected {
            self.model.access = Rc::new(access);
        }
        if has_register && result.is_ok() {
            self.model.time = context.time;
            self.model.register_policy_change(change, &approvers, context.client);
            for edit in &edits {
                if let PolicyEdit::Account(_, AccountEdit::RevokeKey(client)) = edit {
                    self.end_joint_writes_of(*client);
                }
            }
        }
        self.follow_floors();
        self.verdict.expect(self.model.version() < 4 || self.model.zones_follow_policy(), Invariant::RightsHold, || {
            format!("after {edits:?}, keys with different writers share their history")
        });
        result
    }

    /// Whether the model lets a client run an operation. If not, the `result` must be an error.
    pub(super) fn is_operation_allowed(&mut self, client: ClientId, operation: &[u8], result: &[u8]) -> bool {
        self.model.sender = self.model.access.sender(client, None);
        let Some(operation) = Operation::decode(operation).ok().filter(|_| self.model.access.revision > 0) else { return true };
        let is_allowed = self.model.sender.iter().any(|sender| self.model.access.allows(sender, Keys::of_operation(&operation)));
        self.verdict.expect(
            is_allowed || matches!(KvResult::decode(result), Ok(KvResult::Error(_))),
            Invariant::RightsHold,
            || format!("client {client} ran {operation:?} without the right"),
        );
        is_allowed
    }

    pub(super) fn follow_if_allowed(
        &mut self,
        (client, login): (ClientId, Option<Login>),
        command: &Command,
        found: Result<Response, StoreError>,
    ) {
        let sender = self.model.access.sender(client, login.as_ref());
        self.model.sender = sender.filter(|sender| self.model.access.revision == 0 || self.model.allows(sender, command));
        let expect_denial = |is_due: bool| {
            self.verdict.expect(is_due == matches!(found, Err(StoreError::Denied(_))), Invariant::RightsHold, || {
                format!("{command:?} of client {client} with {login:?} gave {found:?}")
            });
        };
        match (command, self.model.sender.clone()) {
            (Command::Auth(AuthCommand::Credentials(_)), _) => expect_denial(self.model.access.member(client).1.is_some()),
            (Command::Register(query), sender) if sender.is_some() || query.scope == RegisterScope::Cluster => {
                self.follow_register(query, &found);
            }
            (_, None) => expect_denial(true),
            // The comparison with etcd checks which of these commands are valid.
            (Command::Auth(command), Some(sender)) => {
                expect_denial(false);
                if found.is_ok() && !command.is_read() {
                    Rc::make_mut(&mut self.model.access).change_users(sender.account, command.clone());
                }
            }
            (
                Command::Propose { .. } | Command::Approve { .. } | Command::ApproveAgain { .. } | Command::JointWrite { .. },
                Some(sender),
            ) => {
                self.follow_joint(&sender, command, found);
            }
            (_, Some(sender)) => {
                self.situations.reach_if(!sender.is_root && found.is_ok() && !command.is_read(), Situation::WriteByRole);
                self.follow_command(command, found);
            }
        }
    }

    fn follow_joint(&mut self, sender: &Sender, command: &Command, found: Result<Response, StoreError>) {
        let write = match &found {
            Ok(Response { body: ResponseBody::JointWrite(write), .. }) => Some(write),
            Err(StoreError::ClockAhead) => return self.follow_refused_stamp(command),
            _ => None,
        };
        let (id, digest) = write.map_or((LeaseId::MAX, Digest::ZERO), |write| (write.id, write.digest));
        let expected = self.model.apply_joint(sender, command, (id, digest));
        let timeless =
            |state: JointState| if let JointState::Pending { .. } = state { JointState::Pending { ttl: 0 } } else { state };
        let progress = write.map(|write| (timeless(write.state), write.author.approvers.clone()));
        self.verdict.expect(progress == expected, Invariant::RightsHold, || {
            format!("{command:?} gave {found:?}; the model gives {expected:?}")
        });
        match (command, expected) {
            (Command::Propose { ttl, sent, .. }, Some((JointState::Pending { .. }, _))) => {
                self.start_lease(id, *ttl, *sent);
            }
            (Command::Approve { .. } | Command::ApproveAgain { .. }, Some((JointState::Ran { .. }, _))) => {
                self.situations.reach(Situation::JointWriteApproved);
                self.end_lease(id);
            }
            _ => {}
        }
    }
}
