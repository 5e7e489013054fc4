//! [`RegisterEntries`], which reads a register of any length (R37).

use crate::{Error, Store};
use pbft_services::kv::{RegisterEntry, RegisterPage, RegisterQuery};
use std::collections::VecDeque;

/// A read of the register that holds one page, and the entry that continues on the next.
pub struct RegisterEntries<'a> {
    store: &'a Store,
    /// The query for the next page.
    query: Option<RegisterQuery>,
    complete: VecDeque<RegisterEntry>,
    /// The entry whose keys may continue on the next page, if there is one.
    open: RegisterPage,
}

impl Store {
    /// Like [`register`](Self::register), one entry at a time.
    #[doc(hidden)]
    pub fn register_entries(&self, query: RegisterQuery) -> RegisterEntries<'_> {
        RegisterEntries { store: self, query: Some(query), complete: VecDeque::new(), open: RegisterPage::default() }
    }
}

impl RegisterEntries<'_> {
    /// The next entry with all its keys, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<RegisterEntry>, Error> {
        while self.complete.is_empty()
            && let Some(query) = self.query.clone()
        {
            self.open.extend(self.store.register_page(query.clone()).await?);
            let next = self.open.next;
            let is_complete = |entry: &mut RegisterEntry| next.is_none_or(|next| entry.number < next.number);
            self.complete.extend(self.open.entries.extract_if(.., is_complete));
            self.query = next.map(|from| RegisterQuery { from, ..query });
        }
        Ok(self.complete.pop_front())
    }
}
