//! Answers the questions that need no ordering (R26). A client gets placeholders for the events that it may not read (R28).

use super::KeyValueStore;
use super::watches::feed_reader;
use crate::kv::access::{Caller, Right};
use crate::kv::work::Work;
use crate::kv::{Cursor, Query, WatchQuestion};
use pbft_message::{ClientId, codec};
use pbft_protocol::service::Quota;
use std::cmp::Ordering;

/// The work of searching a user's roles for one page.
pub(super) const MAX_PAGE_WORK: u64 = 100_000;

impl KeyValueStore {
    pub(super) fn answer(&self, client: ClientId, question: &[u8], bookmark: &mut u64) -> Option<Vec<u8>> {
        if let Some(question) = WatchQuestion::decode(question) {
            return self.answer_watch(client, question, bookmark);
        }
        let access = &self.state.access;
        let member = access.member(client).ok();
        // The releases that ask in this way cannot read a program's state.
        let has_events = self.state.rules().has_commands && !self.state.is_programs() && (member.is_some() || access.is_open());
        match codec::decode(question) {
            // A gateway that sends this query does not know about users, so it gets only what needs no login.
            Ok(Query::Events(cursor)) if has_events => self.events(cursor, member.and_then(|member| member.log_in(None).ok())),
            Ok(Query::EventsUnder(cursor, version)) if has_events => match access.rights_version(client).cmp(&version) {
                Ordering::Less => None,
                Ordering::Equal => self.events(cursor, member.and_then(feed_reader)),
                Ordering::Greater => Some(Query::RIGHTS_CHANGED.to_vec()),
            },
            Ok(Query::Usage) => Some(codec::encode(&self.usage())),
            Ok(Query::AgreedTime) => Some(codec::encode(&self.agreed_time)),
            Ok(Query::UnrestrictedAccounts) => Some(codec::encode(&access.policy().unrestricted_accounts().count())),
            Ok(Query::Accounts) => Some(codec::encode(&self.state.account_statuses(Some(client)))),
            _ => Some(Vec::new()),
        }
    }

    fn events(&self, cursor: Cursor, reader: Option<Caller<'_>>) -> Option<Vec<u8>> {
        let (work, is_open) = (Work::new(u64::MAX), self.state.access.is_open());
        let may_read = |key: &[u8]| is_open || reader.is_some_and(|reader| reader.check_key(Right::Read, key, &work).is_ok());
        self.state.events(cursor, may_read, || work.done() < MAX_PAGE_WORK).map(|page| codec::encode(&page))
    }
}
