//! The calls of etcd's KV service.

use super::responses::{key_value, next_response, signed};
use super::{Api, requests, turn};
use crate::errors::{EtcdError, gateway_error, to_status, unexpected_result};
use crate::limits::{ENTRY_OVERHEAD_BYTES, MAX_RANGE_BYTES};
use crate::proto::response_op::Response;
use crate::proto::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, EmptyResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use pbft_kv::Pages;
use pbft_services::kv::{Command, RangeEnd, RangeResult, ResponseBody};
use tonic::{Code, Status};

impl Api {
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let range = requests::range(&request)?;
        let may_fill_a_page = range.keys.end != RangeEnd::Start && !range.count_only;
        let permit = if may_fill_a_page { Some(turn(&self.common.ranges).await?) } else { None };
        let mut pages = self.store.pages(range.clone());
        let first = pages.next().await.map_err(to_status)?;
        drop(permit);
        if first.as_ref().is_none_or(|page| !page.is_partial) {
            return self.collect(first, pages).await;
        }
        if let Ok(_permit) = self.common.large_ranges.try_acquire() {
            return self.collect(first, pages).await;
        }
        // Wait without holding a page, then start again.
        drop(first);
        let _permit = turn(&self.common.large_ranges).await?;
        let mut pages = self.store.pages(range);
        self.collect(pages.next().await.map_err(to_status)?, pages).await
    }

    /// Joins a range's first page and the remaining ones.
    async fn collect(&self, mut next: Option<RangeResult>, mut pages: Pages) -> Result<RangeResponse, Status> {
        let (mut response, mut bytes) = (RangeResponse::default(), 0_usize);
        while let Some(page) = next {
            let sizes = page.entries.iter().flat_map(|entry| [entry.key.len(), entry.value.len(), ENTRY_OVERHEAD_BYTES]);
            bytes = sizes.fold(bytes, usize::saturating_add);
            if bytes > MAX_RANGE_BYTES {
                let message = format!("the range is larger than {MAX_RANGE_BYTES} bytes: read it in pages, with a limit");
                return Err(gateway_error(Code::ResourceExhausted, message));
            }
            response.kvs.extend(page.entries.into_iter().map(key_value));
            (response.header, response.count, response.more) = (self.header(page.revision), signed(page.count), page.more);
            next = pages.next().await.map_err(to_status)?;
        }
        Ok(response)
    }

    pub async fn put(&self, request: PutRequest) -> Result<PutResponse, Status> {
        match self.run_actions(Command::Action(requests::put(request)?)).await? {
            (header, Response::ResponsePut(response)) => Ok(PutResponse { header, ..response }),
            _ => Err(unexpected_result()),
        }
    }

    pub async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse, Status> {
        match self.run_actions(Command::Action(requests::delete(&request)?)).await? {
            (header, Response::ResponseDeleteRange(response)) => Ok(DeleteRangeResponse { header, ..response }),
            _ => Err(unexpected_result()),
        }
    }

    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        match self.run_actions(Command::Transaction(requests::transactions(request)?)).await? {
            (header, Response::ResponseTxn(response)) => Ok(TxnResponse { header, ..response }),
            _ => Err(unexpected_result()),
        }
    }

    pub async fn compact(&self, request: CompactionRequest) -> Result<EmptyResponse, Status> {
        let revision = request.revision.try_into().map_err(|_| EtcdError::Compacted)?;
        Ok(EmptyResponse { header: self.header(self.execute(Command::Compact { revision }).await?.revision) })
    }

    async fn run_actions(&self, command: Command) -> Result<(Option<ResponseHeader>, Response), Status> {
        let response = self.execute(command).await?;
        let ResponseBody::Actions(results) = response.body else { return Err(unexpected_result()) };
        Ok((self.header(response.revision), next_response(&mut results.into_iter())?))
    }
}
