//! Applies a page of an import (R30).

use super::call::Call;
use crate::kv::evaluate::Evaluation;
use crate::kv::state::State;
use crate::kv::work::Task;
use crate::kv::{ImportPage, StoreError};

impl State {
    pub(super) fn import(&mut self, call: &Call<'_>, page: &ImportPage) -> Result<(), StoreError> {
        if !self.is_importing && self.entries.len() > 0 {
            return Err(StoreError::NotEmpty);
        }
        let changes = Evaluation::new(self, call.work, call.remaining).import(page)?;
        self.check_space(call.writer.account, &changes)?;
        if !changes.is_empty() || page.revision > self.revision {
            call.work.pay(Task::Compact(self.history.count_below(u64::MAX)))?;
            self.commit(changes, Some(&call.writer));
            self.skip_to(page.highest_revision());
        }
        self.is_importing = !page.is_last;
        Ok(())
    }
}
