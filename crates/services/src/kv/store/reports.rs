//! Answers the commands that describe the store, its leases and its access rules. They may be ordered, or read without ordering (R21).

use super::call::Call;
use crate::kv::state::State;
use crate::kv::work::Task;
use crate::kv::{AccountUsage, Command, LeaseId, LeaseInfo, ResponseBody, StoreError};
use pbft_message::Blob;
use pbft_protocol::service::Usage;

impl State {
    /// Answers a command that [is a report](Command::is_report).
    pub(super) fn answer_report(&self, command: &Command, call: &Call<'_>) -> Result<ResponseBody, StoreError> {
        let Call { ref writer, time, work, remaining, .. } = *call;
        match *command {
            Command::TimeToLive { id, keys: false } => self.time_to_live(id, time).map(ResponseBody::Lease),
            Command::TimeToLive { id, keys: true } => {
                let size = self.entries.lease_size(id);
                work.pay(Task::List(size.keys))?;
                let lease = self.time_to_live(id, time)?;
                let bytes = size.keys.saturating_mul(8).saturating_add(size.key_bytes);
                if bytes > remaining {
                    return Err(StoreError::ResultTooLarge);
                }
                work.pay(Task::ReturnList(bytes))?;
                let keys = self.entries.lease_keys(id, work);
                if keys.len() < size.keys {
                    return Err(StoreError::Busy);
                }
                Ok(ResponseBody::Lease(LeaseInfo { keys: keys.iter().map(|key| Blob::from(&**key)).collect(), ..lease }))
            }
            Command::Leases | Command::LeasesByExpiry => {
                let count = self.leases.count_of(writer.account);
                if count.saturating_mul(8) > remaining {
                    return Err(StoreError::ResultTooLarge);
                }
                work.pay(Task::List(count))?;
                work.pay(Task::ReturnList(count.saturating_mul(8)))?;
                let mut ids: Vec<LeaseId> = self.leases.of(writer.account).collect();
                if *command == Command::Leases {
                    ids.sort_unstable();
                }
                Ok(ResponseBody::Leases(ids))
            }
            Command::Status => {
                let AccountUsage { used_bytes: bytes, quota_bytes: quota, leases, .. } = self.account_usage(writer.account);
                let (compacted, usage) = (self.history.highest_floor().compacted, Usage { bytes, quota, ..self.usage() });
                Ok(ResponseBody::Status { compacted, keys: self.entries.len(), leases, usage })
            }
            Command::AppendOnly => call.deliver(&self.access.policy().append_only).cloned().map(ResponseBody::AppendOnly),
            Command::SealedRanges => call.deliver(&self.access.policy().sealed).cloned().map(ResponseBody::SealedRanges),
            Command::Zones => {
                let (zones, purged) = (self.history.zones(), &self.history.purged);
                work.pay(Task::List(zones.iter().count().saturating_add(purged.len())))?;
                call.deliver(purged.apply_to(zones)).map(ResponseBody::Zones)
            }
            Command::Policy => call.deliver(self.policy_report(work)?).map(ResponseBody::Policy),
            Command::Rights => call.deliver(self.rights(writer.client, call.login, work)?).map(ResponseBody::Rights),
            Command::Auth(ref command) if command.is_read() => self.read_users(call, command).map(ResponseBody::Auth),
            _ => Err(StoreError::Unsupported),
        }
    }
}
