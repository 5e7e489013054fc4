//! `pbft watch`: prints the changes of a key or range.

use super::connection::until_signal;
use super::keys::Keys;
use super::stream::Lines;
use super::text::{EntryJson, KeyJson};
use pbft_client::command::client_home::ClientOptions;
use pbft_kv::{Error, Store};
use pbft_os::ExitCode;
use pbft_os::command::output::Format;
use pbft_services::kv::{Event, KeyRange, Revision, StoreError};
use serde::Serialize;
use serde_json::json;

/// Print the changes of a key or range as they happen.
///
/// Each change is printed once and in order, after f + 1 replicas have reported it alike. The watch continues through outages,
/// until Ctrl-C. An event has three lines: PUT or DELETE, the key and the value. --prev-kv adds two for a replaced
/// entry. `-o json` prints one line per revision.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft watch --home net/client-0 colour\
        \n  pbft watch user/ --prefix --rev 17 --prev-kv\
        \n  pbft watch -o json \"\" --prefix")]
pub struct Watch {
    #[command(flatten)]
    keys: Keys,
    /// Start at this revision; 0 starts with the next change.
    #[arg(long, value_name = "N", default_value_t = 0)]
    rev: u64,
    /// Also print the entry that each change replaced.
    #[arg(long)]
    prev_kv: bool,
    /// Print sealed values as the replicas hold them, which needs no secret.
    #[arg(long)]
    as_stored: bool,
    #[command(flatten)]
    options: ClientOptions,
}

#[derive(Serialize)]
struct EventJson {
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(flatten)]
    subject: Subject,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<EntryJson>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Subject {
    Entry(EntryJson),
    Key(KeyJson),
}

impl Watch {
    pub fn run(self) -> ExitCode {
        match self.keys.range() {
            Ok(keys) => until_signal(&self.options, async |store| self.follow(store, keys).await),
            Err(failure) => self.options.format.fail(&failure),
        }
    }

    async fn follow(&self, store: &Store, keys: KeyRange) -> Result<(), Error> {
        if keys.start.is_empty() {
            return Err(StoreError::EmptyKey.into());
        }
        // Read even if --rev is given: a watch alone would wait silently for a cluster that cannot be reached.
        let next = store.revision().await?.saturating_add(1);
        let store = if self.as_stored { store.as_stored() } else { store.clone() };
        let mut watch = pbft_kv::Watch::new(&store, keys, if self.rev == 0 { next } else { self.rev });
        if !self.prev_kv {
            watch.omit_previous();
        }
        loop {
            let mut lines = Lines::new();
            self.add_lines(&mut lines, &watch.next().await?);
            // A write for each revision would cost more than fetching it.
            while let Some(revision) = watch.next_arrived() {
                self.add_lines(&mut lines, &revision);
            }
            if !lines.send().await {
                return Ok(());
            }
        }
    }

    fn add_lines(&self, lines: &mut Lines, revision: &Revision) {
        if self.options.format == Format::Json {
            let events: Vec<_> = revision.events.iter().map(|event| self.json(event)).collect();
            lines.json(&json!({ "ok": true, "revision": revision.revision, "events": events }));
            return;
        }
        for event in &revision.events {
            lines.text(if event.entry.is_some() { "PUT" } else { "DELETE" });
            if let Some(previous) = event.previous.as_ref().filter(|_| self.prev_kv) {
                lines.entry(previous);
            }
            lines.key(&event.key);
            lines.value(event.entry.as_ref().map_or(&[], |entry| &entry.value));
        }
    }

    fn json(&self, event: &Event) -> EventJson {
        let (kind, subject) = match &event.entry {
            Some(entry) => ("put", Subject::Entry(entry.into())),
            None => ("delete", Subject::Key((&*event.key).into())),
        };
        EventJson { kind, subject, previous: event.previous.as_ref().filter(|_| self.prev_kv).map(EntryJson::from) }
    }
}
