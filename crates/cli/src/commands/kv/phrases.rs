//! The phrases from which the descriptions of requests and results are built.

use super::text::quote;
use pbft_services::kv::{Entry, RangeEnd, Relation};

pub fn list<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join("; "))
}

pub fn refusal(error: impl ToString) -> String {
    format!("refused, with no effect: {}", error.to_string())
}

pub fn keys_text(start: &[u8], end: &RangeEnd) -> String {
    match end {
        RangeEnd::Start => quote(start),
        RangeEnd::Prefix => format!("the keys that begin with {}", quote(start)),
        RangeEnd::Before(end) => format!("the keys from {} to before {}", quote(start), quote(end)),
        RangeEnd::Last if matches!(start, [] | [0]) => "all keys".to_owned(),
        RangeEnd::Last => format!("the keys from {} on", quote(start)),
    }
}

pub const fn symbol(relation: Relation) -> &'static str {
    match relation {
        Relation::Equal => "=",
        Relation::NotEqual => "!=",
        Relation::Greater => ">",
        Relation::Less => "<",
    }
}

pub fn entry_text(entry: &Entry) -> String {
    format!("{} = {}", quote(&entry.key), quote(&entry.value))
}

pub fn entries_text(revision: u64, entries: &[Entry], more: bool) -> String {
    format!("{}{}; the store was at revision {revision}", list(entries, entry_text), if more { " and more" } else { "" })
}

pub fn deletion_text(revision: u64, deleted: u64) -> String {
    format!("{deleted} deleted; the store was then at revision {revision}")
}
