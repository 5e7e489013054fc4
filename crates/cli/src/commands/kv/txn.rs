//! `pbft txn`: parses a transaction from JSON and runs it.

use super::connection::refusal;
use super::errors::{COMPARE_FAILED, ErrorBody, unexpected, usage};
use super::input::{bytes, read_text};
use super::request::{Executed, Position, RequestOptions};
use super::text::{StepJson, step_line};
use crate::json::{not_null, objects, parse_json};
use pbft_message::Blob;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_os::command::output::{by_ok, print_stderr, print_text};
use pbft_services::kv::{
    Action, ActionResult, Command, Condition, Encoding, JointError, KeyRange, Operand, Put, Range, RangeEnd, Relation, Transaction,
};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use std::fmt;
use std::path::PathBuf;

/// Run a conditional transaction.
///
/// If all comparisons hold, the `success` operations run; otherwise the `failure` operations run and the exit code is 1. The
/// whole transaction is atomic.
#[derive(clap::Args)]
#[command(after_help = FORMAT)]
pub struct Txn {
    /// The transaction as JSON; `-` reads it from standard input.
    file: PathBuf,
    #[command(flatten)]
    options: RequestOptions,
}

const FORMAT: &str = r#"Examples:
  pbft txn --home net/client-0 transfer.json
  pbft txn -o json - <<'END'
  {"compare": [{"key": "alice", "target": "value", "op": "=", "value": "10"}],
   "success": [{"op": "put", "key": "alice", "value": "7"}, {"op": "put", "key": "bob", "value": "3"}],
   "failure": [{"op": "get", "key": "alice"}]}
  END

compare: target is value, version, create_revision or mod_revision; op is =, !=, > or <. An absent key has version and revisions 0.
  Values compare as bytes, not as numbers: "9" > "10". Pad numbers to one width to order them.
operations: {"op": "put", "key", "value"}, {"op": "get", "key"}, {"op": "delete", "key"}, and {"op": "range", "key"} with
  "prefix": true, "to": END or "all": true, and "limit": N.
For binary data, use key_base64, value_base64 and to_base64 instead of key, value and to.
Leave out the fields that you do not set. An unknown, repeated or null field is an error."#;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct TxnInput {
    #[serde(deserialize_with = "objects")]
    compare: Vec<CompareInput>,
    #[serde(deserialize_with = "objects")]
    success: Vec<StepInput>,
    #[serde(deserialize_with = "objects")]
    failure: Vec<StepInput>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CompareInput {
    #[serde(default, deserialize_with = "not_null")]
    key: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    key_base64: Option<String>,
    target: TargetInput,
    op: RelationInput,
    #[serde(default, deserialize_with = "not_null")]
    value: Option<OperandInput>,
    #[serde(default, deserialize_with = "not_null")]
    value_base64: Option<String>,
}

/// The value in a comparison. A general JSON value could take a hundred times the memory of its text before it is refused.
#[derive(Debug)]
enum OperandInput {
    Text(String),
    Number(u64),
}

impl<'de> Deserialize<'de> for OperandInput {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(OperandVisitor)
    }
}

struct OperandVisitor;

impl Visitor<'_> for OperandVisitor {
    type Value = OperandInput;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, or a whole number, 0 or more")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<OperandInput, E> {
        Ok(OperandInput::Number(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<OperandInput, E> {
        Ok(OperandInput::Text(text.to_owned()))
    }
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum TargetInput {
    Value,
    Version,
    #[serde(alias = "create")]
    CreateRevision,
    #[serde(alias = "mod")]
    ModRevision,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RelationInput {
    #[serde(alias = "=", alias = "==")]
    Equal,
    #[serde(alias = "!=")]
    NotEqual,
    #[serde(alias = ">")]
    Greater,
    #[serde(alias = "<")]
    Less,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OpInput {
    Put,
    Get,
    Delete,
    Range,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct StepInput {
    op: OpInput,
    #[serde(default, deserialize_with = "not_null")]
    key: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    key_base64: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    value: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    value_base64: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    to: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    to_base64: Option<String>,
    #[serde(default)]
    prefix: bool,
    #[serde(default)]
    all: bool,
    #[serde(default)]
    limit: u64,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    revision: u64,
    succeeded: bool,
    results: Vec<StepJson>,
    #[serde(flatten)]
    position: Position,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ErrorBody>,
    #[serde(skip)]
    lines: Vec<String>,
}

impl Txn {
    pub fn run(self) -> ExitCode {
        self.options.client.format.end(self.transact(), show)
    }

    fn transact(&self) -> Result<(Output, ExitCode), Failure> {
        let input = parse_input(&read_text(&self.file)?)?;
        let gets = |branch: &[StepInput]| branch.iter().map(|step| step.op == OpInput::Get).collect::<Vec<bool>>();
        let (success_gets, failure_gets) = (gets(&input.success), gets(&input.failure));
        let command = Command::Transaction(vec![input.transaction()?]);
        let Executed { revision, results, position } = self.options.execute(&command, Encoding::Operation)?;
        let &[ActionResult::Transaction { succeeded, .. }, ref steps @ ..] = results.as_slice() else { return Err(unexpected()) };
        let steps = steps.iter().zip(if succeeded { success_gets } else { failure_gets });
        let results = steps.clone().filter_map(|(step, is_get)| StepJson::new(step, is_get)).collect();
        let lines = steps.filter_map(|(step, is_get)| step_line(step, is_get)).collect();
        let error = (!succeeded).then_some(COMPARE_FAILED);
        Ok(by_ok(succeeded, Output { ok: succeeded, revision, succeeded, results, position, error, lines }))
    }
}

fn show(output: &Output) {
    for line in &output.lines {
        print_text(line);
    }
    print_text(&format!("{}; revision {}", if output.succeeded { "succeeded" } else { "failed" }, output.revision));
    if let Some(error) = output.error {
        print_stderr(&format!("pbft: {}", error.message));
    }
}

fn parse_input(text: &str) -> Result<TxnInput, Failure> {
    parse_json(text).map_err(|error| usage(format!("the transaction is not valid: {error}; see pbft txn --help for the format")))
}

/// Parses the transaction of a joint write, which may also delete ranges.
pub(super) fn parse_joint(text: &str) -> Result<Transaction, Failure> {
    let input = parse_input(text)?;
    let conditions = convert("compare", input.compare, CompareInput::condition)?;
    let success = convert("success", input.success, StepInput::joint_action)?;
    let failure = convert("failure", input.failure, StepInput::joint_action)?;
    let only_writes = |actions: Vec<Option<Action>>| {
        actions.into_iter().collect::<Option<Vec<Action>>>().ok_or_else(|| refusal(&JointError::NotOnlyWrites.into()))
    };
    Ok(Transaction { conditions, success: only_writes(success)?, failure: only_writes(failure)? })
}

impl TxnInput {
    fn transaction(self) -> Result<Transaction, Failure> {
        Ok(Transaction {
            conditions: convert("compare", self.compare, CompareInput::condition)?,
            success: convert("success", self.success, StepInput::action)?,
            failure: convert("failure", self.failure, StepInput::action)?,
        })
    }
}

/// Converts the items of a list. An error names its item, as in `success[2]`.
fn convert<I, T>(list: &str, items: Vec<I>, convert: fn(I) -> Result<T, Failure>) -> Result<Vec<T>, Failure> {
    let located = |(index, item)| convert(item).map_err(|failure| usage(format!("{list}[{index}]: {failure}")));
    items.into_iter().enumerate().map(located).collect()
}

/// The bytes of a field that may be given as either `name` or `name_base64`.
fn field(name: &str, text: Option<&str>, base64: Option<&str>) -> Result<Option<Blob>, Failure> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(usage(format!("{name} and {name}_base64 cannot both be given"))),
        (Some(text), None) => Ok(Some(text.as_bytes().into())),
        (None, Some(text)) => bytes(&format!("{name}_base64"), text, true).map(|bytes| Some(bytes.into())),
        (None, None) => Ok(None),
    }
}

fn required_field(name: &str, text: Option<&str>, base64: Option<&str>) -> Result<Blob, Failure> {
    field(name, text, base64)?.ok_or_else(|| {
        usage(format!(r#"{name} is missing; write it as in {{"key": "a", "target": "value", "op": "=", "value": "1"}}"#))
    })
}

impl CompareInput {
    fn condition(self) -> Result<Condition, Failure> {
        let key = required_field("key", self.key.as_deref(), self.key_base64.as_deref())?;
        let relation = match self.op {
            RelationInput::Equal => Relation::Equal,
            RelationInput::NotEqual => Relation::NotEqual,
            RelationInput::Greater => Relation::Greater,
            RelationInput::Less => Relation::Less,
        };
        let operand = match self.target {
            TargetInput::Value => Operand::Value(self.bytes()?),
            TargetInput::Version => Operand::Version(self.number()?),
            TargetInput::CreateRevision => Operand::CreateRevision(self.number()?),
            TargetInput::ModRevision => Operand::ModRevision(self.number()?),
        };
        Ok(Condition { keys: KeyRange::key(key), relation, operand })
    }

    fn bytes(&self) -> Result<Blob, Failure> {
        let text = match &self.value {
            Some(OperandInput::Text(text)) => Some(text.as_str()),
            None => None,
            Some(_) => return Err(usage("the value of a comparison with target value must be a string")),
        };
        required_field("value", text, self.value_base64.as_deref())
    }

    fn number(&self) -> Result<i64, Failure> {
        if self.value_base64.is_some() {
            return Err(usage("value_base64 is only for a comparison with target value"));
        }
        let number = self.value.as_ref().and_then(|value| match value {
            OperandInput::Number(number) => Some(*number),
            OperandInput::Text(text) => text.parse().ok(),
        });
        number
            .map(Operand::number)
            .ok_or_else(|| usage("the value of a comparison with a version or revision must be a number, 0 or more"))
    }
}

impl StepInput {
    /// The write that the step makes, or `None` if it reads.
    fn joint_action(self) -> Result<Option<Action>, Failure> {
        let is_deletion = self.op == OpInput::Delete;
        if is_deletion && self.limit > 0 {
            return Err(usage("a deletion has no limit: give its end with to"));
        }
        // An unset shell variable, or a forgotten key, must not wipe the store.
        let key = self.key.as_ref().or(self.key_base64.as_ref());
        let end = self.to.as_ref().or(self.to_base64.as_ref());
        if is_deletion && (key.map_or(!self.all, String::is_empty) || end.is_some_and(String::is_empty)) {
            return Err(usage(
                r#"the key or the end of a deletion is empty or missing; to delete every key, write {"op": "delete", "all": true}"#,
            ));
        }
        if is_deletion && self.all && key.is_some() {
            return Err(usage(r#"a deletion with "all" takes no key; for the keys that begin with it, write "prefix": true"#));
        }
        // A deletion names its keys as a range does.
        let action = if is_deletion { Self { op: OpInput::Range, ..self } } else { self }.action()?;
        Ok(match action {
            Action::Put(_) => Some(action),
            Action::Range(Range { keys: KeyRange { start, end }, .. }) if is_deletion => {
                let start = if start.is_empty() { KeyRange::all().start } else { start };
                Some(Action::Delete { keys: KeyRange { start, end }, previous: false })
            }
            _ => None,
        })
    }

    fn action(self) -> Result<Action, Failure> {
        let key = field("key", self.key.as_deref(), self.key_base64.as_deref())?;
        let value = field("value", self.value.as_deref(), self.value_base64.as_deref())?;
        let to = field("to", self.to.as_deref(), self.to_base64.as_deref())?;
        match (self.op == OpInput::Put, value.is_some()) {
            (true, false) => return Err(usage(r#"put needs a value, as in {"op": "put", "key": "a", "value": "1"}"#)),
            (false, true) => return Err(usage("value is only for put, and not allowed for other operations")),
            _ => {}
        }
        let ends = [to.is_some(), self.prefix, self.all];
        if self.op != OpInput::Range && (ends.contains(&true) || self.limit > 0) {
            return Err(usage("to, prefix, all and limit are only allowed for range"));
        }
        if ends.into_iter().filter(|given| *given).count() > 1 {
            return Err(usage("only one of to, prefix and all can be given"));
        }
        let end = match (to, self.prefix, self.all) {
            (Some(to), _, _) => RangeEnd::Before(to),
            (None, true, _) => RangeEnd::Prefix,
            (None, _, true) => RangeEnd::Last,
            (None, false, false) => RangeEnd::Start,
        };
        if self.op == OpInput::Range && end != RangeEnd::Start {
            let keys = KeyRange { start: key.unwrap_or_default(), end };
            return Ok(Action::Range(Range::listing(keys, self.limit)));
        }
        let key = key.ok_or_else(|| usage(r#"key is missing; write it as in {"op": "get", "key": "a"}"#))?;
        Ok(match self.op {
            OpInput::Put => Action::Put(Put::new(key, value.unwrap_or_default())),
            OpInput::Delete => Action::Delete { keys: KeyRange::key(key), previous: false },
            OpInput::Get => Action::Range(Range::new(KeyRange::key(key))),
            OpInput::Range => Action::Range(Range::listing(KeyRange::key(key), self.limit)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_services::kv::{Compare, Operation, Step, Target};

    fn parse(text: &str) -> Result<Transaction, Failure> {
        parse_input(text)?.transaction()
    }

    #[test]
    fn a_transaction_is_read_with_all_its_operations() {
        let text = r#"{
            "compare": [{"key": "a", "target": "value", "op": "=", "value": "1"},
                        {"key": "b", "target": "mod_revision", "op": "<", "value": 7},
                        {"key_base64": "/w==", "target": "version", "op": "not_equal", "value": "2"}],
            "success": [{"op": "put", "key": "a", "value_base64": "/w=="}, {"op": "delete", "key": "b"}],
            "failure": [{"op": "get", "key": "a"}, {"op": "range", "key": "u/", "prefix": true, "limit": 3},
                        {"op": "range", "all": true}, {"op": "range", "key": "a", "to": "c"}, {"op": "range", "key": "a"}]
        }"#;
        let expected = Operation::Transaction {
            compare: vec![
                Compare::new("a", Relation::Equal, Target::Value(b"1".as_slice().into())),
                Compare::new("b", Relation::Less, Target::ModRevision(7)),
                Compare::new([0xff], Relation::NotEqual, Target::Version(2)),
            ],
            success: vec![Step::put("a", [0xff]), Step::delete("b")],
            failure: vec![
                Step::get("a"),
                Step::range("u/", RangeEnd::Prefix, 3),
                Step::range("", RangeEnd::Last, 0),
                Step::range("a", RangeEnd::before("c"), 0),
                Step::range("a", RangeEnd::Start, 0),
            ],
        };
        assert_eq!(Encoding::Operation.encode(&Command::Transaction(vec![parse(text).unwrap()])), expected.encode());
    }

    #[test]
    fn a_joint_write_deletes_every_key_only_if_it_says_so() {
        let deletion = |fields: &str| parse_joint(&format!(r#"{{"success": [{{"op": "delete", {fields}}}]}}"#));
        for fields in [
            r#""key": "", "prefix": true"#,
            r#""key_base64": "", "prefix": true"#,
            r#""key": "", "all": true"#,
            r#""key": "", "to": "z""#,
            r#""prefix": true"#,
            r#""to": "z""#,
            r#""key": "a", "to": """#,
        ] {
            let message = deletion(fields).unwrap_err().message;
            assert!(message.starts_with("success[0]: the key or the end of a deletion is empty"), "{fields}");
        }
        for (fields, why) in
            [(r#""key": null, "all": true"#, "invalid type: null"), (r#""key": "a/", "all": true"#, "takes no key")]
        {
            let message = deletion(fields).unwrap_err().message;
            assert!(message.contains(why), "{fields}: {message}");
        }
        for (fields, keys) in [(r#""all": true"#, KeyRange::all()), (r#""key": "a/", "prefix": true"#, KeyRange::prefix("a/"))] {
            assert_eq!(deletion(fields).unwrap().success, [Action::Delete { keys, previous: false }]);
        }
    }

    #[test]
    fn an_invalid_transaction_is_a_usage_error_with_a_reason() {
        for (text, why) in [
            ("{", "not valid"),
            (r#"{"success": []} {"success": []}"#, "trailing characters"),
            (r#"{"compare": null}"#, "invalid type: null"),
            (r#"{"compare": [], "compare": []}"#, "duplicate field `compare`"),
            (r#"{"Compare": []}"#, "unknown field `Compare`"),
            (r#"{"success": [["delete", "a"]]}"#, "invalid type: sequence, expected a JSON object"),
            (r#"{"success": [{"op": "get", "key": "a", "key": "b"}]}"#, "duplicate field `key`"),
            (r#"{"success": [{"op": "range", "key": "a", "to": null}]}"#, "invalid type: null"),
            (r#"{"success": [{"op": "range", "key": null, "prefix": true}]}"#, "invalid type: null"),
            (r#"{"compare": [{"key": "a", "target": "version", "op": "=", "value": 1, "value_base64": "Mg=="}]}"#, "only for a"),
            (r#"{"sucess": []}"#, "unknown field `sucess`"),
            (r#"{"success": [{"op": "put", "key": "a"}]}"#, "success[0]: put needs a value"),
            (r#"{"success": [{"op": "get", "key": "a", "value": "b"}]}"#, "not allowed for other operations"),
            (r#"{"success": [{"op": "get"}]}"#, "key is missing"),
            (r#"{"success": [{"op": "get", "key": "a", "limit": 1}]}"#, "only allowed for range"),
            (r#"{"success": [{"op": "range", "key": "a", "all": true, "prefix": true}]}"#, "only one of"),
            (r#"{"compare": [{"key": "a", "target": "version", "op": "=", "value": "x"}]}"#, "must be a number"),
            (r#"{"compare": [{"key": "a", "target": "value", "op": "=", "value": 1}]}"#, "must be a string"),
            (r#"{"compare": [{"key": "a", "target": "value", "op": "=", "value": [{}]}]}"#, "expected a string, or a whole number"),
            (r#"{"compare": [{"key": "a", "target": "value", "op": "=", "value_base64": "?"}]}"#, "not valid base64"),
        ] {
            let failure = parse(text).unwrap_err();
            assert_eq!(failure.exit, ExitCode::Usage, "{text}");
            assert!(failure.message.contains(why), "{text}: {failure}");
        }
    }
}
