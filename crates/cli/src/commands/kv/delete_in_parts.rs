//! `pbft delete --in-parts`: removes a range of any size, in many revisions.

use super::connection::{StoreOptions, with_store};
use pbft_kv::{Error, Store};
use pbft_message::Blob;
use pbft_os::ExitCode;
use pbft_os::command::output::print_text;
use pbft_services::kv::{Action, ActionResult, Command, Interval, KeyRange, Range, RangeEnd, Refusal, ResponseBody};
use serde::Serialize;

/// The most keys of a part. Other clients wait only briefly for it.
const PART_KEYS: u64 = 4096;

#[derive(Default, Serialize)]
struct Output {
    ok: bool,
    /// The revision after the last part.
    revision: u64,
    deleted: u64,
    parts: u64,
}

pub fn run(keys: &KeyRange, options: &StoreOptions) -> ExitCode {
    let mut output = Output { ok: true, ..Output::default() };
    let mut result = with_store(options, async |store| delete(&store.patient(), keys.into(), &mut output).await);
    if let Err(failure) = &mut result
        && output.deleted > 0
    {
        failure.message =
            format!("{}. At least {} keys are deleted already; repeat the command for the rest", failure.message, output.deleted);
    }
    options.client.format.end(result.map(|()| (output, ExitCode::Yes)), |Output { revision, deleted, parts, .. }| {
        print_text(&format!("deleted {deleted} in {parts} part(s), not atomically; revision {revision}"));
    })
}

async fn delete(store: &Store, Interval { mut start, end }: Interval, output: &mut Output) -> Result<(), Error> {
    let range =
        |start: &Blob, end: Option<Blob>| KeyRange { start: start.clone(), end: end.map_or(RangeEnd::Last, RangeEnd::Before) };
    let mut part_keys = PART_KEYS;
    loop {
        let after_part = Range { offset: part_keys, limit: 1, keys_only: true, ..Range::new(range(&start, end.clone())) };
        let next = store.range(after_part).await?.entries.pop().map(|entry| entry.key);
        let keys = range(&start, next.clone().or_else(|| end.clone()));
        let response = match store.execute(&Command::Action(Action::Delete { keys, previous: false })).await {
            Err(Error::Store(error)) if error.refusal() == Some(Refusal::Work) && part_keys > 1 => {
                part_keys /= 2;
                continue;
            }
            result => result?,
        };
        let ResponseBody::Actions(results) = response.body else { return Err(Error::UnexpectedResult) };
        let Some(ActionResult::Delete { deleted, .. }) = results.first() else { return Err(Error::UnexpectedResult) };
        output.revision = response.revision;
        output.deleted = output.deleted.saturating_add(*deleted);
        output.parts = output.parts.saturating_add(1);
        let Some(next) = next else { return Ok(()) };
        start = next;
    }
}
