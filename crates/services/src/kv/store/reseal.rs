//! Replaces an outdated value of a sealed range, without moving its bytes to the sender's account (R38).

use super::call::Call;
use crate::kv::access::{Caller, Right};
use crate::kv::evaluate::Evaluation;
use crate::kv::state::State;
use crate::kv::work::{Task, Work};
use crate::kv::{Denial, Reseal, SEALING_OVERHEAD, SealedFormat, StoreError};

impl Reseal {
    /// The result tells the sender about the key, so it needs both rights.
    pub(super) fn check_rights(&self, caller: &Caller<'_>, work: &Work) -> Result<(), Denial> {
        caller.check_key(Right::Read, &self.key, work)?;
        caller.check_action(&self.as_put(), work)
    }
}

impl State {
    /// Returns `false` if the key has changed since the sender read it.
    pub(super) fn reseal(&mut self, call: &Call<'_>, reseal: &Reseal) -> Result<bool, StoreError> {
        call.work.pay(Task::Find(reseal.key.len()))?;
        let Some(old) = self.entries.get(&reseal.key).filter(|old| old.metadata().mod_revision == reseal.mod_revision) else {
            return Ok(false);
        };
        call.work.pay(old.loading())?;
        if !self.could_be_sealed_form(reseal, &old.value()) {
            return Err(Denial::Sealed.into());
        }
        let payer = old.account();
        let (_, changes) = Evaluation::new(self, call.work, call.remaining).action(&reseal.as_put())?;
        self.check_space(payer, &changes)?;
        self.commit_for(payer, changes, Some(&call.writer));
        Ok(true)
    }

    /// Another account pays for the new value. It may therefore only add the overhead of sealing, and cannot be replaced this way again.
    fn could_be_sealed_form(&self, Reseal { key, value, .. }: &Reseal, old: &[u8]) -> bool {
        let Some(range) = self.access.policy().sealed.around(key) else { return false };
        let newest = SealedFormat::newest_under(self.rules());
        let growth = if SealedFormat::of_value(old).is_some() { 0 } else { SEALING_OVERHEAD };
        range.is_outdated(old, newest) && !range.is_outdated(value, newest) && value.len() == old.len().saturating_add(growth)
    }
}
