//! Checks key-value requests as etcd does, and translates them into the store's actions.

use super::duplicates::check_duplicates;
use crate::errors::{EtcdError, gateway_error};
use crate::limits::{MAX_TXN_DEPTH, MAX_TXN_TOTAL_OPERATIONS};
use crate::proto::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::proto::range_request::{SortOrder, SortTarget};
use crate::proto::request_op::Request;
use crate::proto::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use pbft_message::Blob;
use pbft_services::kv::{Action, Condition, KeyRange, Operand, Put, Range, RangeEnd, Relation, Sort, SortField, Transaction};
use tonic::{Code, Status};

/// The keys that etcd's `key` and `range_end` select.
pub fn key_range(key: &[u8], range_end: &[u8]) -> Result<KeyRange, EtcdError> {
    let end = match range_end {
        [] => RangeEnd::Start,
        [0] => RangeEnd::Last,
        end => RangeEnd::Before(end.into()),
    };
    if key.is_empty() { Err(EtcdError::EmptyKey) } else { Ok(KeyRange { start: key.into(), end }) }
}

/// A number that etcd ignores unless it is positive.
pub fn unsigned(number: i64) -> u64 {
    number.try_into().unwrap_or(0)
}

pub fn range(request: &RangeRequest) -> Result<Range, EtcdError> {
    let keys = key_range(&request.key, &request.range_end)?;
    let order = SortOrder::try_from(request.sort_order).map_err(|_| EtcdError::InvalidSortOption)?;
    let field = match SortTarget::try_from(request.sort_target).map_err(|_| EtcdError::InvalidSortOption)? {
        SortTarget::Key => SortField::Key,
        SortTarget::Version => SortField::Version,
        SortTarget::Create => SortField::CreateRevision,
        SortTarget::Mod => SortField::ModRevision,
        SortTarget::Value => SortField::Value,
    };
    let descending = order == SortOrder::Descend;
    let bounds = |min, max| (unsigned(min), if max == 0 { u64::MAX } else { unsigned(max) });
    Ok(Range {
        revision: unsigned(request.revision),
        limit: unsigned(request.limit),
        sort: (descending || field != SortField::Key).then_some(Sort { field, descending }).filter(|_| !request.count_only),
        keys_only: request.keys_only,
        count_only: request.count_only,
        mod_revisions: bounds(request.min_mod_revision, request.max_mod_revision),
        create_revisions: bounds(request.min_create_revision, request.max_create_revision),
        ..Range::new(keys)
    })
}

pub fn put(request: PutRequest) -> Result<Action, EtcdError> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(EtcdError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(EtcdError::LeaseProvided);
    }
    Ok(Action::Put(Put {
        key: Blob(request.key),
        value: (!request.ignore_value).then_some(Blob(request.value)),
        lease: (!request.ignore_lease).then_some(request.lease.cast_unsigned()),
        previous: request.prev_kv,
    }))
}

pub fn delete(request: &DeleteRangeRequest) -> Result<Action, EtcdError> {
    Ok(Action::Delete { keys: key_range(&request.key, &request.range_end)?, previous: request.prev_kv })
}

/// The transaction, followed by those nested in it.
pub fn transactions(request: TxnRequest, max_operations: usize) -> Result<Vec<Transaction>, Status> {
    // The comparisons and both branches may each have the full number.
    let max_total = max_operations.saturating_mul(3).max(MAX_TXN_TOTAL_OPERATIONS);
    let mut flattener = Flattener { max_total, ..Flattener::default() };
    flattener.add(request, max_operations, 1)?;
    check_duplicates(&flattener.transactions)?;
    Ok(flattener.transactions)
}

/// Turns a tree of transactions into the store's list.
#[derive(Default)]
struct Flattener {
    transactions: Vec<Transaction>,
    operations: usize,
    max_total: usize,
}

impl Flattener {
    /// Adds a transaction and returns its index. Its longest list is deducted from the `allowance` of those nested in it.
    fn add(&mut self, request: TxnRequest, allowance: usize, depth: usize) -> Result<u32, Status> {
        let lengths = [request.compare.len(), request.success.len(), request.failure.len()];
        self.operations = self.operations.saturating_add(lengths.iter().sum());
        let allowance = allowance
            .checked_sub(lengths.into_iter().max().unwrap_or(0))
            .filter(|_| depth <= MAX_TXN_DEPTH && self.operations <= self.max_total)
            .ok_or_else(|| EtcdError::TooManyOperations.exceeding("--max-txn-ops"))?;
        let index = self.transactions.len();
        self.transactions.push(Transaction::default());
        let transaction = Transaction {
            conditions: request.compare.into_iter().map(condition).collect::<Result<_, _>>()?,
            success: self.branch(request.success, allowance, depth)?,
            failure: self.branch(request.failure, allowance, depth)?,
        };
        if let Some(slot) = self.transactions.get_mut(index) {
            *slot = transaction;
        }
        Ok(index as u32)
    }

    fn branch(&mut self, operations: Vec<RequestOp>, allowance: usize, depth: usize) -> Result<Vec<Action>, Status> {
        let action = |operation: RequestOp| {
            Ok(match operation.request.ok_or(EtcdError::KeyNotFound)? {
                Request::RequestRange(request) => Action::Range(range(&request)?),
                Request::RequestPut(request) => put(request)?,
                Request::RequestDeleteRange(request) => delete(&request)?,
                Request::RequestTxn(request) => Action::Nested(self.add(request, allowance, depth.saturating_add(1))?),
            })
        };
        operations.into_iter().map(action).collect()
    }
}

fn condition(compare: Compare) -> Result<Condition, Status> {
    let keys = key_range(&compare.key, &compare.range_end)?;
    let unknown = |_| gateway_error(Code::InvalidArgument, "a comparison has an unknown result or target");
    let relation = match CompareResult::try_from(compare.result).map_err(unknown)? {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    // An operand that is missing, or belongs to another target, counts as zero.
    let operand = match (CompareTarget::try_from(compare.target).map_err(unknown)?, compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(version))) => Operand::Version(version),
        (CompareTarget::Version, _) => Operand::Version(0),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(revision))) => Operand::CreateRevision(revision),
        (CompareTarget::Create, _) => Operand::CreateRevision(0),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(revision))) => Operand::ModRevision(revision),
        (CompareTarget::Mod, _) => Operand::ModRevision(0),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => Operand::Value(Blob(value)),
        (CompareTarget::Value, _) => Operand::Value(Vec::new().into()),
        (CompareTarget::Lease, Some(TargetUnion::Lease(lease))) => Operand::Lease(lease),
        (CompareTarget::Lease, _) => Operand::Lease(0),
    };
    Ok(Condition { keys, relation, operand })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn check(request: Value) -> Result<usize, String> {
        let flat = transactions(serde_json::from_value(request).unwrap(), 128);
        flat.map(|all| all.len()).map_err(|status| status.message().replace("etcdserver: ", ""))
    }

    fn nested(success: Value, failure: Value) -> Value {
        json!({ "request_txn": { "success": success, "failure": failure } })
    }

    #[test]
    fn nested_transactions_share_the_operation_limit() {
        let reads = |count| json!(vec![json!({ "request_range": { "key": "YQ==" } }); count]);
        let too_many = Err("too many operations in txn request".to_owned());
        assert_eq!(check(json!({ "success": reads(128), "failure": reads(128) })), Ok(1));
        assert_eq!(check(json!({ "failure": reads(129) })), too_many);
        assert_eq!(check(json!({ "success": [nested(reads(28), json!([]))], "failure": reads(100) })), Ok(2));
        assert_eq!(check(json!({ "success": [nested(reads(29), json!([]))], "failure": reads(100) })), too_many);
        assert_eq!(check(json!({ "success": vec![nested(reads(64), json!([])); 64] })), too_many);
        let chain = |depth| (1..depth).fold(json!({}), |inner, _| json!({ "success": [{ "request_txn": inner }] }));
        assert_eq!(check(chain(32)), Ok(32));
        assert_eq!(check(chain(33)), too_many);
    }

    #[test]
    fn a_key_may_be_written_twice_only_in_exclusive_branches() {
        let put = json!({ "request_put": { "key": "Yg==" } });
        let delete = json!({ "request_delete_range": { "key": "YQ==", "range_end": "Yw==" } });
        assert_eq!(check(json!({ "success": [put], "failure": [put] })), Ok(1));
        assert_eq!(check(json!({ "success": [delete, delete] })), Ok(1));
        assert_eq!(check(json!({ "success": [nested(json!([put]), json!([delete]))] })), Ok(2));
        let inner = nested(json!([]), json!([put]));
        for branch in [[&put, &put], [&put, &delete], [&delete, &put], [&inner, &put], [&inner, &delete], [&inner, &inner]] {
            assert_eq!(check(json!({ "failure": branch })), Err("duplicate key given in txn request".to_owned()));
        }
    }

    #[test]
    fn operations_are_checked_in_both_branches() {
        for (operation, error) in [
            (json!({}), "key not found"),
            (json!({ "request_range": {} }), "key is not provided"),
            (json!({ "request_put": { "key": "YQ==", "value": "YQ==", "ignore_value": true } }), "value is provided"),
            (json!({ "request_put": { "key": "YQ==", "lease": 1, "ignore_lease": true } }), "lease is provided"),
        ] {
            assert_eq!(check(json!({ "failure": [operation] })), Err(error.to_owned()));
        }
    }
}
