//! Admits each step of a fetch (R34). Any batch may have compacted the revision or revoked the right, so every step checks both.

use super::KeyValueStore;
use super::commands::RESPONSE_BYTES;
use super::queries::MAX_PAGE_WORK;
use super::watches::feed_reader;
use crate::kv::fetch::{Budget, CommandJob, EventsJob, FirstJob, OutlineJob, RangeJob};
use crate::kv::work::Work;
use crate::kv::{Action, Command, EventsQuestion, FetchQuestion, Login, Range};
use pbft_message::{ClientId, codec};
use pbft_protocol::service::{FetchProgress, FetchStep};

impl KeyValueStore {
    pub(super) fn fetch_step(&self, client: ClientId, question: &[u8], progress: &mut FetchProgress) -> FetchStep {
        let step = codec::decode(question).ok().and_then(|question| self.try_fetch_step(client, question, progress));
        step.unwrap_or(FetchStep::Declined)
    }

    fn try_fetch_step(&self, client: ClientId, question: FetchQuestion, progress: &mut FetchProgress) -> Option<FetchStep> {
        let Self { state, counts, .. } = self;
        if let Some((login, range)) = question.range() {
            if range.revision > state.revision {
                return Some(FetchStep::Behind);
            }
            self.admit_range(client, login, range)?;
        }
        let budget = self.budget();
        let page = match question {
            FetchQuestion::Events(question) => return self.fetch_events(client, question, progress),
            FetchQuestion::Watched(question, end) => return self.fetch_watched(client, question, end, progress),
            FetchQuestion::Command(login, command, revision) => {
                return self.fetch_command((client, login.as_ref()), &command, revision, progress);
            }
            FetchQuestion::Range(_, range @ Range { sort: None, .. }) => {
                job(progress, || RangeJob::new(range, counts))?.step_encoded(state, counts, budget)
            }
            FetchQuestion::Part(_, range @ Range { sort: None, .. }) => {
                job(progress, || RangeJob::new(range, counts).without_count())?.step_encoded(state, counts, budget)
            }
            FetchQuestion::Outline(_, range @ Range { sort: None, .. }) => {
                job(progress, || OutlineJob::new(range))?.step(state, budget).map(codec::encode)
            }
            FetchQuestion::First(_, range @ Range { sort: Some(sort), offset: 0, count_only: false, .. }, after) => {
                job(progress, || FirstJob::new(range, sort, after))?.step(state, budget).map(codec::encode)
            }
            _ => return None,
        };
        Some(page.map_or(FetchStep::Unfinished, FetchStep::Page))
    }

    fn admit_range(&self, client: ClientId, login: Option<&Login>, range: &Range) -> Option<()> {
        if !self.state.rules().has_commands || range.revision == 0 {
            return None;
        }
        self.state.authorise((client, login), &Command::from(range.clone()), &Work::new(MAX_PAGE_WORK)).ok()?;
        self.state.check_readable(range).ok()
    }

    fn fetch_command(
        &self,
        sender: (ClientId, Option<&Login>),
        command: &Command,
        revision: u64,
        progress: &mut FetchProgress,
    ) -> Option<FetchStep> {
        let Self { state, counts, limits, .. } = self;
        if revision > state.revision {
            return Some(FetchStep::Behind);
        }
        if !state.rules().has_commands || revision == 0 || !command.is_read() {
            return None;
        }
        command.check(limits).ok()?;
        let work = Work::new(MAX_PAGE_WORK);
        state.authorise(sender, command, &work).ok()?;
        if progress.is_none() {
            let max_bytes = limits.result_bytes.checked_sub(RESPONSE_BYTES)?;
            *progress = Some(Box::new(CommandJob::new(state, counts, &work, command, revision, max_bytes)?));
        }
        let job: &mut CommandJob = progress.as_mut()?.downcast_mut()?;
        job.step(state, counts, self.budget())
    }

    fn fetch_events(&self, client: ClientId, question: EventsQuestion, progress: &mut FetchProgress) -> Option<FetchStep> {
        let rights = self.state.access.rights_version(client);
        if rights < question.rights || self.state.revision.saturating_add(1) < question.end {
            return Some(FetchStep::Behind);
        }
        // The events of the compacted revision itself have lost their previous entries, but not yet at every replica. All give the
        // same page only if the question knows of that compaction.
        let floor = self.state.history.floor_of(&question.keys);
        let is_whole = question.from.revision > floor.compacted
            || (question.from.revision >= floor.oldest_event && question.compacted >= floor.compacted);
        if !self.state.rules().has_commands || self.state.is_programs() || !is_whole || rights != question.rights {
            return None;
        }
        let reader = feed_reader(self.state.access.member(client).ok()?)?;
        reader.check_action(&Action::Range(Range::new(question.keys.clone())), &Work::new(MAX_PAGE_WORK)).ok()?;
        let page = job(progress, || EventsJob::new(question))?.step(&self.state, self.budget());
        Some(page.map_or(FetchStep::Unfinished, |page| FetchStep::Page(codec::encode(page))))
    }

    pub(super) fn budget(&self) -> Budget {
        Budget::new(self.storage.sizes, self.limits.result_bytes)
    }
}

/// The job in `progress`, which the first step creates.
fn job<J: Send + 'static>(progress: &mut FetchProgress, create: impl FnOnce() -> J) -> Option<&mut J> {
    progress.get_or_insert_with(|| Box::new(create())).downcast_mut()
}
