//! Describes an operation and its result in plain words. Keys and values are quoted, so they cannot pose as our text.

use super::phrases::{deletion_text, entries_text, keys_text, list, refusal, symbol};
use super::register_text::entry_lines;
use super::registered_versions::{OlderVersion, versions_before};
use super::store_1;
use super::text::{author_text, cause_text, lease_hex, quote};
use pbft_admin::ceremony::Names;
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, Invocation, JointState, JointWrite, KeyVersion, Operand, Range, RegisterPage,
    RegisterQuery, RegisterScope, Response, ResponseBody, SortField, TimedHistory, Transaction,
};

/// Describes an operation and its result, in one line each.
pub fn describe(operation: &[u8], result: &[u8], is_store: bool) -> (String, String) {
    let as_command = || {
        let outcome = Response::decode(result).map_or_else(refusal, |response| response_text(&response));
        let Invocation { login, command } = Invocation::decode(operation)?;
        let user = login.map(|login| format!(", for the user {:?}", login.user));
        Some((command_text(&command) + &user.unwrap_or_default(), outcome))
    };
    let described = is_store.then(|| store_1::describe(operation, result).or_else(as_command)).flatten();
    described.unwrap_or_else(|| (format!("the bytes {}", quote(operation)), format!("the bytes {}", quote(result))))
}

fn command_text(command: &Command) -> String {
    match command {
        Command::Action(action) => action_text(action),
        Command::Transaction(all) => nested_text(all),
        Command::Compact { revision } => format!("discard the history before revision {revision}"),
        Command::Grant { ttl, .. } => format!("grant a lease of {ttl} s"),
        Command::Renew { id, .. } => format!("renew lease {}", lease_hex(*id)),
        Command::Revoke { id } => format!("revoke lease {}", lease_hex(*id)),
        Command::TimeToLive { id, .. } => format!("describe lease {}", lease_hex(*id)),
        Command::Leases | Command::LeasesByExpiry => "list the leases".to_owned(),
        Command::Import(page) => format!("import {} keys and remove {}", page.entries.len(), page.removed.len()),
        Command::History { key, through: u64::MAX } | Command::TimedHistory { key, through: u64::MAX } => {
            format!("list the versions of {}", quote(key))
        }
        Command::History { key, through } | Command::TimedHistory { key, through } => {
            format!("list the versions of {} up to revision {through}", quote(key))
        }
        Command::PurgedHistory { key, through } => format!("list the authors of {} up to revision {through}", quote(key)),
        Command::Propose { transaction, ttl, .. } => format!("propose for {ttl} s: {}", proposed_text(transaction)),
        Command::Approve { id, digest } | Command::ApproveAgain { id, digest, .. } => {
            format!("approve joint write {} with the digest {digest}", lease_hex(*id))
        }
        Command::JointWrite { id } => format!("describe joint write {}", lease_hex(*id)),
        Command::Register(query) => register_query_text(query),
        other => format!("{other:?}"),
    }
}

fn register_query_text(RegisterQuery { scope, from, through }: &RegisterQuery) -> String {
    let subject = match scope {
        RegisterScope::All => "what the sender may read".to_owned(),
        RegisterScope::Key(key) => format!("the joint writes of {}", quote(key)),
        _ => "the changes of the policy and the cluster".to_owned(),
    };
    let end = if *through == u64::MAX { "on".to_owned() } else { format!("to {through}") };
    let skipped = if from.position == 0 { String::new() } else { format!(", skipping {} keys", from.position) };
    format!("list {subject} in the register, from entry {} {end}{skipped}", from.number.max(1))
}

fn register_text(page: &RegisterPage) -> String {
    let entry_text =
        |entry: &_| entry_lines(entry, &Names::default()).iter().map(|line| line.trim_start()).collect::<Vec<_>>().join("; ");
    let rest = page.next.map(|next| format!(" and more from entry {}", next.number)).unwrap_or_default();
    format!("{}{rest}; the register had {} entries", list(&page.entries, entry_text), page.newest)
}

fn action_text(action: &Action) -> String {
    match action {
        Action::Range(range) => range_text(range),
        Action::Put(put) => {
            let lease = put.lease.filter(|id| *id != 0).map(|id| format!(" under lease {}", lease_hex(id)));
            let value = put.value.as_ref().map_or_else(|| "its current value".to_owned(), |value| quote(value));
            format!("put {} = {value}{}", quote(&put.key), lease.unwrap_or_default())
        }
        Action::Delete { keys, .. } => format!("delete {}", keys_text(&keys.start, &keys.end)),
        Action::Nested(number) => format!("transaction {number}"),
        other => format!("{other:?}"),
    }
}

fn condition_text(Condition { keys, relation, operand }: &Condition) -> String {
    let (field, operand) = match operand {
        Operand::Version(number) => ("version", number.to_string()),
        Operand::CreateRevision(number) => ("create_revision", number.to_string()),
        Operand::ModRevision(number) => ("mod_revision", number.to_string()),
        Operand::Lease(id) => ("lease", lease_hex(id.cast_unsigned())),
        Operand::Value(value) => ("value", quote(value)),
    };
    format!("{field} of {} {} {operand}", keys_text(&keys.start, &keys.end), symbol(*relation))
}

/// Names every option that can hide an entry or a value, so that the result is not taken for proof of their absence.
fn range_text(range: &Range) -> String {
    let bounds = |name: &str, (low, high): (u64, u64)| {
        ((low, high) != Range::ANY_REVISION).then(|| format!("{name} at revisions {low} to {high}"))
    };
    let options = [
        Some(format!("get {}", keys_text(&range.keys.start, &range.keys.end))),
        (range.revision > 0).then(|| format!("as of revision {}", range.revision)),
        bounds("only if created", range.create_revisions),
        bounds("only if last changed", range.mod_revisions),
        range
            .sort
            .map(|sort| format!("by {} {}", sort_field_text(sort.field), if sort.descending { "descending" } else { "ascending" })),
        (range.offset > 0).then(|| format!("skipping {}", range.offset)),
        (range.limit > 0).then(|| format!("at most {}", range.limit)),
        range.keys_only.then(|| "with the values left empty".to_owned()),
        range.count_only.then(|| "only counting them".to_owned()),
    ];
    options.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

const fn sort_field_text(field: SortField) -> &'static str {
    match field {
        SortField::Key => "key",
        SortField::Version => "version",
        SortField::CreateRevision => "create_revision",
        SortField::ModRevision => "mod_revision",
        SortField::Value => "value",
    }
}

fn response_text(Response { revision, body }: &Response) -> String {
    match body {
        ResponseBody::Actions(results) => results.iter().map(action_result_text).collect::<Vec<_>>().join("; "),
        ResponseBody::Done => format!("done; the store was then at revision {revision}"),
        ResponseBody::Lease(lease) => {
            let keys =
                if lease.keys.is_empty() { String::new() } else { format!(", with {}", list(&lease.keys, |key| quote(key))) };
            format!("lease {} had {} of {} s left{keys}", lease_hex(lease.id), lease.ttl, lease.granted_ttl)
        }
        ResponseBody::Leases(ids) => list(ids, |id| lease_hex(*id)),
        ResponseBody::History(page) => history_text(&page.clone().into(), *revision),
        ResponseBody::TimedHistory(history) => history_text(history, *revision),
        ResponseBody::PurgedHistory(history) => list(&versions_before(u64::MAX, &[], Some(history)), OlderVersion::text),
        ResponseBody::Register(page) => register_text(page),
        ResponseBody::JointWrite(write) => {
            let JointWrite { author, transaction, state, .. } = &**write;
            format!("{}, by {}: {}", proposed_text(transaction), author_text(author), state_text(*state))
        }
        other => format!("{other:?}"),
    }
}

fn history_text(history: &TimedHistory, revision: u64) -> String {
    let rest = match history.page.compacted {
        _ if history.page.more => " and older ones".to_owned(),
        0 => String::new(),
        oldest => format!("; the history started at revision {oldest}"),
    };
    let versions: Vec<String> = history.versions().map(version_text).collect();
    format!("[{}]{rest}; the store was at revision {revision}", versions.join("; "))
}

/// A joint write's transaction. One without conditions reads as a plain list.
pub(super) fn proposed_text(all: &[Transaction]) -> String {
    match all {
        [only] if only.conditions.is_empty() => only.success.iter().map(action_text).collect::<Vec<String>>().join("; "),
        [only] => transaction_text(only),
        _ => nested_text(all),
    }
}

fn nested_text(all: &[Transaction]) -> String {
    all.iter()
        .enumerate()
        .map(|(number, one)| format!("transaction {number}: {}", transaction_text(one)))
        .collect::<Vec<String>>()
        .join("; ")
}

fn transaction_text(Transaction { conditions, success, failure }: &Transaction) -> String {
    format!("if {} then {} else {}", list(conditions, condition_text), list(success, action_text), list(failure, action_text))
}

pub(super) fn state_text(state: JointState) -> String {
    match state {
        JointState::Pending { ttl } => format!("it needs more approvals, and expires in {ttl} s"),
        JointState::Ran { succeeded: true } => "it has run".to_owned(),
        JointState::Ran { succeeded: false } => "a comparison failed, so its `failure` operations have run".to_owned(),
    }
}

pub(super) fn version_text((KeyVersion { revision, entry, author }, time): (&KeyVersion, Option<u64>)) -> String {
    let change = entry.as_ref().map_or_else(|| "deleted".to_owned(), |entry| format!("put {}", quote(&entry.value)));
    format!("revision {revision}: {change} {}", cause_text(author.as_ref(), entry.is_none(), time))
}

fn action_result_text(result: &ActionResult) -> String {
    match result {
        ActionResult::Range(read) if read.count > read.entries.len() as u64 => {
            format!("of {} keys, {}", read.count, entries_text(read.revision, &read.entries, read.more))
        }
        ActionResult::Range(read) => entries_text(read.revision, &read.entries, read.more),
        ActionResult::Put { revision, .. } => format!("written at revision {revision}"),
        ActionResult::Delete { revision, deleted, .. } => deletion_text(*revision, *deleted),
        ActionResult::Transaction { succeeded, .. } => format!("the conditions {}", if *succeeded { "held" } else { "failed" }),
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::{KeyRange, Put, Relation};

    #[test]
    fn a_transaction_is_described_with_its_keys_and_values() {
        let condition = Condition { keys: KeyRange::key("a"), relation: Relation::Less, operand: Operand::Value(b"1"[..].into()) };
        let outer = Transaction { conditions: vec![condition], success: vec![Action::Nested(1)], failure: vec![] };
        let inner = Transaction { success: vec![Action::Put(Put::new("b", [0xff]))], ..Transaction::default() };
        assert_eq!(
            command_text(&Command::Transaction(vec![outer, inner])),
            r#"transaction 0: if [value of "a" < "1"] then [transaction 1] else []; transaction 1: if [] then [put "b" = base64:/w==] else []"#
        );
    }
}
