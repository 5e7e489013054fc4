//! Checks that the store discards history only where it may, and still has all that it claims to have (R35).

use super::Oracle;
use crate::checks::invariant::Invariant;
use pbft_message::Blobs;
use pbft_protocol::service::{Reads, Service};
use pbft_services::kv::{ActionResult, Command, Interval, KeyRange, Range, RangeEnd, Response, ResponseBody};

impl Oracle {
    pub(super) fn follow_floors(&mut self) {
        if self.model.version() < 4 {
            return;
        }
        let context = self.observer_context(self.model.time);
        let found = Response::decode(&self.stores.call(|store| store.execute(&context, &Command::Zones.encode())));
        let Ok(Response { body: ResponseBody::Zones(zones), .. }) = found else { unreachable!("the store's zones are {found:?}") };
        match self.model.follow_zones(&zones) {
            Ok(risen) => risen.into_iter().for_each(|keys| self.check_oldest_revision(keys)),
            Err(problem) => self.verdict.fail(Invariant::RightsHold, || problem),
        }
    }

    /// Reads a zone at its floor without ordering, which leaves no debt.
    fn check_oldest_revision(&mut self, Interval { start, end }: Interval) {
        let keys = KeyRange { start, end: end.map_or(RangeEnd::Last, RangeEnd::Before) };
        let range = Range { revision: self.model.floor_of(&keys).compacted, ..Range::new(keys) };
        let read = Blobs::new(&[Command::from(range.clone()).encode()]);
        // A large range has no such answer.
        let Some(result) = self.stores.call(|store| store.read(self.observer, &read, 1 << 20).results.pop()) else { return };
        let found = Response::decode(&result);
        let expected = self.model.entries(&range.keys, range.revision);
        let is_right = |results: &[ActionResult]| matches!(results, [ActionResult::Range(page)] if page.entries == expected);
        let holds = matches!(&found, Ok(Response { body: ResponseBody::Actions(results), .. }) if is_right(results));
        self.verdict.expect(holds, Invariant::AnswersAreRight, || format!("{range:?} gave {found:?}; the model has {expected:?}"));
    }
}
