//! Status, alarms and the member list. The gateway presents itself as an etcd cluster of one member.

use super::responses::signed;
use super::{Api, RAFT_TERM, StoreStatus};
use crate::errors::{EtcdError, gateway_error, to_status};
use crate::mutex::lock;
use crate::protection::Protection;
use crate::proto::alarm_request::AlarmAction;
use crate::proto::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, DowngradeInfo, EmptyRequest, EmptyResponse, Member, MemberListResponse,
    MoveLeaderRequest, StatusRequest, StatusResponse,
};
use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use pbft_message::codec;
use tonic::{Code, Status};

/// The lowest size that is reported, because clients take 0 for an unknown one.
const EMPTY_DATABASE_BYTES: u64 = 4096;

impl Api {
    pub async fn status(&self, request: StatusRequest) -> Result<StatusResponse, Status> {
        let protection = if request.pbft_protection { codec::encode(&self.protection().await?) } else { Vec::new() };
        let status = self.store_status().await?;
        let size = signed(status.bytes.saturating_add(status.history_bytes).max(EMPTY_DATABASE_BYTES));
        Ok(StatusResponse {
            header: self.header(status.revision),
            version: ETCD_VERSION.to_owned(),
            db_size: size,
            db_size_in_use: size,
            db_size_quota: signed(status.quota),
            storage_version: ETCD_CLUSTER_VERSION.to_owned(),
            downgrade_info: Some(DowngradeInfo::default()),
            leader: self.common.member_id,
            raft_index: status.revision,
            raft_applied_index: status.revision,
            raft_term: RAFT_TERM,
            errors: self
                .is_full(&status)
                .then(|| format!("memberID:{} alarm:NOSPACE ", self.common.member_id))
                .into_iter()
                .collect(),
            pbft_protection: protection.into(),
        })
    }

    /// The protection of the store's keys. Unlike the rest of the status, it needs a login.
    pub async fn protection(&self) -> Result<Protection, Status> {
        let (rights, protection) = tokio::join!(self.rights(), Protection::read(&self.store));
        rights?.readable.map_err(EtcdError::from)?;
        protection.map_err(to_status)
    }

    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Status> {
        if request.action() == AlarmAction::Activate {
            return Err(gateway_error(Code::Unimplemented, "alarms cannot be activated by hand"));
        }
        // `etcdctl endpoint health` sends only a get and this call, and then reports that the cluster commits.
        let status = self.ordered_status().await?;
        let is_listed = self.is_full(&status) && request.alarm() != AlarmType::Corrupt;
        if is_listed && request.action() == AlarmAction::Deactivate {
            *lock(&self.common.last_refusal) = None;
        }
        let alarm = AlarmMember { member_id: self.common.member_id, alarm: AlarmType::Nospace.into() };
        Ok(AlarmResponse { header: self.header(status.revision), alarms: is_listed.then_some(alarm).into_iter().collect() })
    }

    /// The replicas free unused space by themselves, so there is nothing to do. As in etcd, the response has no header.
    pub async fn defragment(&self, _: EmptyRequest) -> Result<EmptyResponse, Status> {
        Ok(EmptyResponse::default())
    }

    pub async fn move_leader(&self, request: MoveLeaderRequest) -> Result<EmptyResponse, Status> {
        if request.target_id == self.common.member_id { Ok(EmptyResponse::default()) } else { Err(EtcdError::BadTransferee.into()) }
    }

    /// Whether the NOSPACE alarm is active: the store has no more free space than at the last refusal. Clears it otherwise.
    pub fn is_full(&self, status: &StoreStatus) -> bool {
        let mut refusal = lock(&self.common.last_refusal);
        refusal.take_if(|then| status.bytes < then.bytes || status.quota > then.quota);
        refusal.is_some()
    }

    /// Lists the gateway. It needs no quorum, because clients call it to find their endpoints.
    pub fn member_list(&self, client_urls: Vec<String>) -> MemberListResponse {
        // A gateway has no peers, but clients expect every member to have a URL for them.
        let (id, name) = (self.common.member_id, "pbft-gateway".to_owned());
        let member = Member { id, name, peer_ur_ls: client_urls.clone(), client_ur_ls: client_urls };
        MemberListResponse { header: self.header(0), members: vec![member] }
    }
}
