//! The policy of a program's store. A change of it also sets the time limit of a call, and the first such change migrates a cluster.

use super::{Mode, ProgramService};
use crate::rounds::{CallTime, Executor};
use pbft_message::{AccessEvent, ClientId, Genesis, PROGRAM_STORE_VERSION, PolicyChange, PolicyRefusal, codec};
use pbft_protocol::service::{AccessControl, AccountMetrics, Clients, Context, PolicyRules, PolicySummary};
use pbft_services::kv::{Policy, PolicyEdit};

impl AccessControl for ProgramService {
    fn policy(&self) -> Option<PolicySummary> {
        self.executor()?.store.policy()
    }

    fn require_accounts(&mut self, genesis: &Genesis) {
        if let Some(executor) = self.executor_mut() {
            executor.store.require_accounts(genesis);
        }
    }

    /// Migrates. Afterwards, changes come as events.
    fn change_policy(&mut self, context: &Context, edits: &[u8], clients: &mut dyn Clients) -> Result<(), PolicyRefusal> {
        let decoded: Vec<PolicyEdit> = codec::decode(edits).or(Err(PolicyRefusal::Edits))?;
        if !matches!(decoded[..], [PolicyEdit::CallTime(_)]) {
            return Err(PolicyRefusal::Edits);
        }
        // Until now only the program could read its state.
        let mut executor = self.empty_executor(Policy::of_program(false));
        let empty = self.empty_old_state();
        let Mode::Inline(adapter) = &mut self.mode else { return Err(PolicyRefusal::Edits) };
        executor.store.change_policy(context, edits, clients)?;
        set_call_time(&mut executor, edits);
        executor.begin_migration(std::mem::replace(&mut adapter.state, empty), context);
        self.mode = Mode::Rounds(executor);
        Ok(())
    }

    fn policy_rules(&self, _version: u32) -> PolicyRules {
        self.executor().map(|executor| executor.store.policy_rules(PROGRAM_STORE_VERSION)).unwrap_or_default()
    }

    fn handle_access_event(
        &mut self,
        context: &Context,
        event: AccessEvent,
        clients: &mut dyn Clients,
    ) -> Result<(), PolicyRefusal> {
        let executor = self.executor_mut().ok_or(PolicyRefusal::Edits)?;
        let change = match &event {
            AccessEvent::PolicyChange { change, .. } => Some(change.clone()),
            AccessEvent::ConfigurationChange { change, .. } => PolicyChange::within(change),
            AccessEvent::Revocation(_) => None,
        };
        // A right to read would show a part of the state as the whole.
        if change.is_some() && executor.is_copying() {
            return Err(PolicyRefusal::Busy);
        }
        executor.store.handle_access_event(context, event, clients)?;
        if let Some(change) = change {
            set_call_time(executor, &change.edits);
        }
        Ok(())
    }

    fn may_suspend(&self, signer: ClientId, client: ClientId) -> bool {
        self.executor().is_some_and(|executor| executor.store.may_suspend(signer, client))
    }

    fn is_status_operation(&self, operation: &[u8]) -> bool {
        self.executor().is_some_and(|executor| executor.store.is_status_operation(operation))
    }

    fn account_metrics(&self) -> Vec<AccountMetrics> {
        self.executor().map(|executor| executor.store.account_metrics()).unwrap_or_default()
    }
}

/// Sets the time limit that is among edits which the store has accepted, if there is one.
fn set_call_time(executor: &mut Executor, edits: &[u8]) {
    for edit in codec::decode::<Vec<PolicyEdit>>(edits).unwrap_or_default() {
        if let PolicyEdit::CallTime(millis) = edit {
            executor.set_call_time(CallTime(millis.saturating_mul(1000)));
        }
    }
}
