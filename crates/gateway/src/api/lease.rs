//! The unary calls of etcd's Lease service.

use super::Api;
use super::requests::unsigned;
use super::responses::signed;
use crate::errors::to_status;
use crate::proto::{
    EmptyRequest, EmptyResponse, LeaseGrantRequest, LeaseLeasesResponse, LeaseReference, LeaseResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use pbft_kv::Error;
use pbft_services::kv::{Command, LeaseInfo, StoreError};
use tonic::Status;

impl Api {
    pub async fn grant(&self, request: LeaseGrantRequest) -> Result<LeaseResponse, Status> {
        let (lease, revision) = self.report(self.store.grant(request.id.cast_unsigned(), unsigned(request.ttl)).await).await?;
        Ok(LeaseResponse { header: self.header(revision), id: lease.id.cast_signed(), ttl: signed(lease.granted_ttl) })
    }

    pub async fn revoke(&self, request: LeaseReference) -> Result<EmptyResponse, Status> {
        let response = self.execute(Command::Revoke { id: request.id.cast_unsigned() }).await?;
        Ok(EmptyResponse { header: self.header(response.revision) })
    }

    pub async fn time_to_live(&self, request: LeaseTimeToLiveRequest) -> Result<LeaseTimeToLiveResponse, Status> {
        let (lease, revision) = self.optional(self.store.time_to_live(request.id.cast_unsigned(), request.keys).await).await?;
        let (ttl, granted_ttl) = lease.as_ref().map_or((-1, 0), |lease| (signed(lease.ttl), signed(lease.granted_ttl)));
        let keys = lease.into_iter().flat_map(|lease| lease.keys).map(|key| key.0).collect();
        Ok(LeaseTimeToLiveResponse { header: self.header(revision), id: request.id, ttl, granted_ttl, keys })
    }

    pub async fn leases(&self, _: EmptyRequest) -> Result<LeaseLeasesResponse, Status> {
        let (ids, revision) = self.store.leases().await.map_err(to_status)?;
        let leases = ids.into_iter().map(|id| LeaseReference { id: id.cast_signed() }).collect();
        Ok(LeaseLeasesResponse { header: self.header(revision), leases })
    }

    /// Turns an unknown lease into `None`, for the calls in which etcd does not treat it as an error.
    pub(super) async fn optional(&self, result: Result<(LeaseInfo, u64), Error>) -> Result<(Option<LeaseInfo>, u64), Status> {
        match result {
            Ok((lease, revision)) => Ok((Some(lease), revision)),
            Err(Error::Store(StoreError::LeaseNotFound)) => Ok((None, self.store_status().await?.revision)),
            Err(error) => Err(to_status(error)),
        }
    }
}
