//! [`Rank`], an entry's place in a sorted range.

use crate::kv::{Entry, Sort, SortField};
use pbft_message::Blob;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// Entries with lower ranks come first. Ties of the sorted field are in ascending order of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    field: Directed,
    pub(super) key: Blob,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Directed {
    Ascending(Field),
    Descending(Reverse<Field>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Field {
    Number(u64),
    Bytes(Blob),
}

impl Rank {
    /// The rank of an entry.
    pub fn of(entry: &Entry, sort: Sort) -> Self {
        let field = match sort.field {
            SortField::Key => Field::Bytes(entry.key.clone()),
            SortField::Version => Field::Number(entry.version),
            SortField::CreateRevision => Field::Number(entry.create_revision),
            SortField::ModRevision => Field::Number(entry.mod_revision),
            SortField::Value => Field::Bytes(entry.value.clone()),
        };
        let field = if sort.descending { Directed::Descending(Reverse(field)) } else { Directed::Ascending(field) };
        Self { field, key: entry.key.clone() }
    }
}
