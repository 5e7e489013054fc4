//! Shows the two conflicting messages of a proof side by side.

use pbft_crypto::Digest;
use pbft_message::{Evidence, NewView, ReplicaId, SequenceNumber, Signed, View, ViewChange, codec};
use pbft_os::command::output::print_table;
use serde::Serialize;

/// Longer values are cut, so that the table fits in 100 columns. They are compared in full.
const WIDTH: usize = 24;

/// The names and values of a message's fields.
type Fields = Vec<(&'static str, String)>;

pub struct Comparison {
    first: Fields,
    second: Fields,
}

impl Comparison {
    /// `None` if a single message proves the offence.
    pub fn of(evidence: &Evidence) -> Option<Self> {
        let [first, second] = match evidence {
            Evidence::PrePrepares(first, second) => {
                [first, second].map(|one| message("pre-prepare", one, one.replica, one.view, batch(one.sequence, one.digest)))
            }
            Evidence::Prepares(first, second) => {
                [first, second].map(|one| message("prepare", one, one.replica, one.view, batch(one.sequence, one.digest)))
            }
            Evidence::Commits(first, second) => {
                [first, second].map(|one| message("commit", one, one.replica, one.view, batch(one.sequence, one.digest)))
            }
            Evidence::ViewChanges(pair) => [&pair.0, &pair.1].map(view_change),
            Evidence::NewViews(pair) => [&pair.0, &pair.1].map(new_view),
            Evidence::HiddenPrepared(commit, change) => {
                [message("commit", commit, commit.replica, commit.view, batch(commit.sequence, commit.digest)), view_change(change)]
            }
            Evidence::InvalidBatch(..) | Evidence::FalseNewView(_) => return None,
        };
        Some(Self { first, second })
    }

    pub fn print(&self) {
        let mut rows = Vec::new();
        let only_in_second = self.second.iter().filter(|(name, _)| value(&self.first, name).is_none());
        for (name, _) in self.first.iter().chain(only_in_second) {
            let first = value(&self.first, name);
            let second = value(&self.second, name);
            let mark = if first == second { "" } else { "differs" };
            rows.push([(*name).to_owned(), cell(first), cell(second), mark.to_owned()]);
        }
        print_table(&["field", "first message", "second message", ""], rows);
    }
}

fn value<'a>(fields: &'a Fields, name: &str) -> Option<&'a str> {
    fields.iter().find(|(field, _)| *field == name).map(|(_, value)| value.as_str())
}

fn cell(value: Option<&str>) -> String {
    let value = value.unwrap_or("-");
    match value.get(..WIDTH) {
        Some(start) if start != value => format!("{start}…"),
        _ => value.to_owned(),
    }
}

fn message<T>(kind: &str, signed: &Signed<T>, replica: ReplicaId, view: View, contents: Fields) -> Fields {
    let mut fields = vec![("type", kind.to_owned()), ("replica", replica.to_string()), ("view", view.to_string())];
    fields.extend(contents);
    fields.push(("signature", hex::encode(signed.signature().as_bytes())));
    fields
}

fn batch(sequence: SequenceNumber, digest: Digest) -> Fields {
    vec![("sequence", sequence.to_string()), ("digest", digest.to_string())]
}

fn view_change(change: &Signed<ViewChange>) -> Fields {
    let stable = change.stable.as_ref().map_or_else(|| "none".to_owned(), |stable| summary(stable.sequence, stable));
    let contents = vec![("checkpoint", stable), ("certificates", summary(change.prepared.len(), &change.prepared))];
    message("view change", change, change.replica, change.view, contents)
}

fn new_view(new_view: &Signed<NewView>) -> Fields {
    let contents = vec![
        ("view changes", summary(new_view.view_changes.len(), &new_view.view_changes)),
        ("pre-prepares", summary(new_view.pre_prepares.len(), &new_view.pre_prepares)),
    ];
    message("new-view", new_view, new_view.replica, new_view.view, contents)
}

/// Stands for a field that is too large to show: a number that describes it, and a hash that tells it from others.
fn summary(number: impl ToString, field: &impl Serialize) -> String {
    format!("{}, hash {}", number.to_string(), Digest::of("pbft evidence field", &[&codec::encode(field)]))
}
