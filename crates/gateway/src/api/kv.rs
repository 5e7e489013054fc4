//! The calls of etcd's KV service that may write.

use super::responses::next_response;
use super::{Api, requests};
use crate::errors::{EtcdError, unexpected_result};
use crate::proto::response_op::Response;
use crate::proto::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, EmptyResponse, PutRequest, PutResponse, ResponseHeader, TxnRequest,
    TxnResponse,
};
use pbft_services::kv::{Command, ResponseBody};
use tonic::Status;

impl Api {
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

    pub async fn txn(&self, request: TxnRequest, max_operations: usize) -> Result<TxnResponse, Status> {
        match self.run_actions(Command::Transaction(requests::transactions(request, max_operations)?)).await? {
            (header, Response::ResponseTxn(response)) => Ok(TxnResponse { header, ..response }),
            _ => Err(unexpected_result()),
        }
    }

    pub async fn compact(&self, request: CompactionRequest) -> Result<EmptyResponse, Status> {
        let revision = request.revision.try_into().map_err(|_| EtcdError::Compacted)?;
        let response = self.execute(Command::Compact { revision }).await?;
        self.expire_watch_starts();
        Ok(EmptyResponse { header: self.header(response.revision) })
    }

    async fn run_actions(&self, command: Command) -> Result<(Option<ResponseHeader>, Response), Status> {
        let response = self.execute(command).await?;
        let ResponseBody::Actions(results) = response.body else { return Err(unexpected_result()) };
        Ok((self.header(response.revision), next_response(&mut results.into_iter())?))
    }
}
