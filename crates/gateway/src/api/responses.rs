//! Translates the store's results into etcd's responses.

use crate::errors::unexpected_result;
use crate::proto::response_op::Response;
use crate::proto::{DeleteRangeResponse, KeyValue, PutResponse, RangeResponse, ResponseHeader, ResponseOp, TxnResponse};
use pbft_services::kv::{ActionResult, Entry};
use tonic::Status;

/// A revision, count or size as etcd's signed number.
pub fn signed(number: u64) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

pub fn key_value(entry: Entry) -> KeyValue {
    KeyValue {
        key: entry.key.0,
        create_revision: signed(entry.create_revision),
        mod_revision: signed(entry.mod_revision),
        version: signed(entry.version),
        value: entry.value.0,
        lease: entry.lease.cast_signed(),
    }
}

/// Takes one action's response from a list of results. Its header has only the revision, as inside etcd's transactions.
pub fn next_response(results: &mut impl Iterator<Item = ActionResult>) -> Result<Response, Status> {
    let header = |revision| Some(ResponseHeader { revision: signed(revision), ..ResponseHeader::default() });
    Ok(match results.next() {
        Some(ActionResult::Range(range)) => Response::ResponseRange(RangeResponse {
            header: header(range.revision),
            kvs: range.entries.into_iter().map(key_value).collect(),
            more: range.more,
            count: signed(range.count),
        }),
        Some(ActionResult::Put { revision, previous }) => {
            Response::ResponsePut(PutResponse { header: header(revision), prev_kv: previous.map(key_value) })
        }
        Some(ActionResult::Delete { revision, deleted, previous }) => Response::ResponseDeleteRange(DeleteRangeResponse {
            header: header(revision),
            deleted: signed(deleted),
            prev_kvs: previous.into_iter().map(key_value).collect(),
        }),
        Some(ActionResult::Transaction { succeeded, actions }) => {
            let responses = (0..actions).map(|_| next_response(results).map(|response| ResponseOp { response: Some(response) }));
            Response::ResponseTxn(TxnResponse { header: header(0), succeeded, responses: responses.collect::<Result<_, _>>()? })
        }
        _ => return Err(unexpected_result()),
    })
}
