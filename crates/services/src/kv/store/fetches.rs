//! Admits each step of a fetch (R34). Any batch may have compacted the revision or revoked the right, so every step checks both.

use super::KeyValueStore;
use super::queries::{MAX_PAGE_WORK, feed_reader};
use crate::kv::fetch::{Budget, EventsJob, RangeJob};
use crate::kv::work::Work;
use crate::kv::{Action, Command, EventsQuestion, Login, PageQuestion, Range};
use pbft_message::{ClientId, codec};
use pbft_protocol::service::{FetchProgress, FetchStep};

impl KeyValueStore {
    pub(super) fn fetch_step(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        let step = match codec::decode(question) {
            Ok(PageQuestion::Range(login, range)) => self.fetch_range(client, login.as_ref(), range, progress),
            Ok(PageQuestion::Events(question)) => self.fetch_events(client, question, progress),
            Err(_) => None,
        };
        step.unwrap_or(FetchStep::Declined)
    }

    fn fetch_range(
        &self,
        client: ClientId,
        login: Option<&Login>,
        range: Range,
        progress: &mut FetchProgress,
    ) -> Option<FetchStep> {
        if range.revision > self.state.revision {
            return Some(FetchStep::Behind);
        }
        if !self.state.rules().has_commands || range.revision == 0 || range.sort.is_some() {
            return None;
        }
        self.state.authorise((client, login), &Command::from(range.clone()), &Work::new(MAX_PAGE_WORK)).ok()?;
        self.state.check_readable(&range).ok()?;
        let job: &mut RangeJob = progress.get_or_insert_with(|| Box::new(RangeJob::new(range, &self.counts))).downcast_mut()?;
        let page = job.step(&self.state, &self.counts, self.budget());
        Some(page.map_or(FetchStep::Unfinished, |page| FetchStep::Page(codec::encode(page))))
    }

    fn fetch_events(&self, client: ClientId, question: EventsQuestion, progress: &mut FetchProgress) -> Option<FetchStep> {
        let rights = self.state.access.rights_version(client);
        if rights < question.rights || self.state.revision.saturating_add(1) < question.end {
            return Some(FetchStep::Behind);
        }
        // The events of the compacted revision itself have lost their previous entries, but not yet at every replica. All give the
        // same page only if the question knows of that compaction.
        let floor = self.state.history.zones().floor_of(&question.keys);
        let is_whole = question.from.revision > floor.compacted
            || (question.from.revision >= floor.oldest_event && question.compacted >= floor.compacted);
        if !self.state.rules().has_commands || !is_whole || rights != question.rights {
            return None;
        }
        let reader = feed_reader(self.state.access.member(client).ok()?)?;
        reader.check_action(&Action::Range(Range::new(question.keys.clone())), &Work::new(MAX_PAGE_WORK)).ok()?;
        let job: &mut EventsJob = progress.get_or_insert_with(|| Box::new(EventsJob::new(question))).downcast_mut()?;
        let page = job.step(&self.state, self.budget());
        Some(page.map_or(FetchStep::Unfinished, |page| FetchStep::Page(codec::encode(page))))
    }

    fn budget(&self) -> Budget {
        Budget::new(self.storage.sizes, self.limits.result_bytes)
    }
}
