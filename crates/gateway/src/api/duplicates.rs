//! Refuses a transaction that could write a key twice. Like etcd, it considers all branches, whatever the conditions.

use crate::errors::EtcdError;
use pbft_services::kv::{Action, KeyRange, Transaction};
use std::collections::BTreeSet;

/// The writes that an action or a branch may make.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<&'a KeyRange>,
}

/// Checks a transaction that is followed by those nested in it.
pub fn check_duplicates(transactions: &[Transaction]) -> Result<(), EtcdError> {
    transaction_writes(transactions, 0).map(drop)
}

fn transaction_writes(all: &[Transaction], index: u32) -> Result<Writes<'_>, EtcdError> {
    let Some(transaction) = all.get(index as usize) else { return Ok(Writes::default()) };
    // Only one branch runs, so the two cannot conflict.
    let mut writes = branch_writes(all, &transaction.success)?;
    writes.extend(branch_writes(all, &transaction.failure)?);
    Ok(writes)
}

fn branch_writes<'a>(all: &'a [Transaction], actions: &'a [Action]) -> Result<Writes<'a>, EtcdError> {
    let mut earlier = Writes::default();
    for action in actions {
        let writes = match action {
            Action::Put(put) => Writes { puts: [&*put.key].into(), deletes: Vec::new() },
            Action::Delete { keys, .. } => Writes { puts: BTreeSet::new(), deletes: vec![keys] },
            Action::Nested(index) => transaction_writes(all, *index)?,
            _ => continue,
        };
        if !earlier.puts.is_disjoint(&writes.puts) || earlier.deletes_a_put_of(&writes) || writes.deletes_a_put_of(&earlier) {
            return Err(EtcdError::DuplicateKey);
        }
        earlier.extend(writes);
    }
    Ok(earlier)
}

impl Writes<'_> {
    fn extend(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }

    fn deletes_a_put_of(&self, other: &Self) -> bool {
        self.deletes.iter().any(|keys| other.puts.range(&*keys.start..).next().is_some_and(|key| keys.contains(key)))
    }
}
