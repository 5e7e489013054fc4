//! Answers `GET /v1/state` with a program's state as JSON lines.

use super::status::read_status;
use crate::api::Api;
use crate::errors::gateway_error;
use crate::limits::DOWNLOAD_STALL_TIMEOUT;
use crate::transport::Outbound;
use pbft_kv::state_file::Export;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::{Code, Status};

pub async fn send_state(api: Arc<Api>, outbound: Outbound) -> Result<(), Status> {
    let _turn = api.turn_to_scan().await?;
    let mut export = Export::begin(api.store()).await.map_err(read_status)?;
    while let Some(lines) = export.next().await.map_err(read_status)? {
        let stalled = |_| gateway_error(Code::DeadlineExceeded, "the client has stopped reading the state");
        timeout(DOWNLOAD_STALL_TIMEOUT, outbound.send_bytes(lines)).await.map_err(stalled)??;
    }
    Ok(())
}
