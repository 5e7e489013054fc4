//! The options for limits and compaction. All but that for memory are etcd's.

use crate::{AutoCompaction, DEFAULT_MEMORY_BYTES, GatewayConfig, MAX_REQUEST_BYTES, MAX_TXN_OPERATIONS, MIN_MEMORY_BYTES};
use clap::ValueEnum;
use pbft_client::Client;
use pbft_kv::Store;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::{is_store, max_command_value_bytes};
use pbft_text::{duration, size};
use std::time::Duration;

/// The most puts that fit into the work of one command, with keys of up to 1 KiB.
const MAX_TXN_OPS: u32 = 10_000;
/// The part of a request to the cluster that its signature, the login and the framing may take.
const REQUEST_OVERHEAD_BYTES: usize = 1024;

#[derive(clap::Args)]
pub struct Tuning {
    #[arg(help = format!("The most operations in a transaction, up to {MAX_TXN_OPS}"))]
    #[arg(long, env = "PBFT_GATEWAY_MAX_TXN_OPS", value_name = "N", default_value_t = MAX_TXN_OPERATIONS as u32)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_TXN_OPS)))]
    max_txn_ops: u32,
    #[arg(help = format!(
        "The size limit of a request, up to the cluster's max_request_bytes less {REQUEST_OVERHEAD_BYTES} bytes. The \
         default is {MAX_REQUEST_BYTES}"
    ))]
    #[arg(long, env = "PBFT_GATEWAY_MAX_REQUEST_BYTES", value_name = "BYTES", value_parser = parse_size)]
    max_request_bytes: Option<usize>,
    #[arg(help = format!(
        "The bound on memory, such as 512MiB, from which the limits on connections, calls and watchers derive. The default is {}. \
         A lower limit of the container or the machine takes its place",
        size::display(DEFAULT_MEMORY_BYTES as u64)
    ))]
    #[arg(long, env = "PBFT_GATEWAY_MAX_MEMORY", value_name = "BYTES", value_parser = parse_memory)]
    max_memory: Option<usize>,
    /// Whether --auto-compaction-retention is a time or a number of revisions.
    #[arg(long, env = "PBFT_GATEWAY_AUTO_COMPACTION_MODE", value_name = "MODE", value_enum, default_value = "periodic")]
    auto_compaction_mode: Mode,
    /// Compact the whole store's history, and keep this much. A time without a unit is in hours. 0 turns it off.
    #[arg(long, env = "PBFT_GATEWAY_AUTO_COMPACTION_RETENTION", value_name = "AMOUNT", default_value = "0")]
    auto_compaction_retention: String,
}

#[derive(Clone, Copy, ValueEnum)]
enum Mode {
    Periodic,
    Revision,
}

impl Tuning {
    pub fn apply(&self, config: &mut GatewayConfig) -> Result<(), Failure> {
        config.max_txn_operations = self.max_txn_ops as usize;
        config.max_request_bytes = self.max_request_bytes.unwrap_or(config.max_request_bytes);
        config.max_memory_bytes = self.max_memory.unwrap_or(config.max_memory_bytes);
        config.auto_compaction = retention(self.auto_compaction_mode, &self.auto_compaction_retention)
            .map_err(|problem| Failure::new(ExitCode::Usage, "Usage", format!("invalid --auto-compaction-retention: {problem}")))?;
        Ok(())
    }

    /// Refuses a size that the cluster would not accept.
    pub async fn check_cluster(&self, client: &Client) -> Result<(), Failure> {
        let genesis = client.chain().head().genesis().clone();
        if !is_store(&genesis) && retention(self.auto_compaction_mode, &self.auto_compaction_retention) != Ok(None) {
            return Err(Failure::new(ExitCode::Usage, "Usage", "--auto-compaction-retention needs the key-value store"));
        }
        let Some(wanted) = self.max_request_bytes else { return Ok(()) };
        let allowed = || client.chain().head().amended().parameters.max_request_bytes.saturating_sub(REQUEST_OVERHEAD_BYTES);
        if wanted > allowed() && !is_store(&genesis) {
            client.refresh_chain(client.timeout()).await;
        } else if wanted > allowed() {
            // Any request tells the client of a change that has raised the limit.
            let _ = Store::new(client.clone()).ordered_status().await;
        }
        if wanted > allowed() {
            return Err(Failure::configuration(format!(
                "--max-request-bytes may be at most {} for this cluster: lower it, or have the operators raise max_request_bytes with \
                 pbft change parameters",
                allowed()
            )));
        }
        let limit = max_command_value_bytes(&client.chain().head().amended().service);
        if wanted > limit && is_store(&genesis) {
            tracing::warn!(event = "value_limit", limit, "a single value stays limited by service.max_value_bytes in the genesis");
        }
        Ok(())
    }
}

fn parse_size(text: &str) -> Result<usize, String> {
    let bytes = size::parse(text)?;
    if bytes == 0 { Err("it must be above 0".to_owned()) } else { Ok(bytes) }
}

fn parse_memory(text: &str) -> Result<usize, String> {
    let bytes = size::parse(text)?;
    if bytes < MIN_MEMORY_BYTES {
        let [given, least] = [bytes, MIN_MEMORY_BYTES].map(|bytes| size::display(bytes as u64));
        return Err(format!("that is {given}, but the gateway needs at least {least}"));
    }
    Ok(bytes)
}

fn retention(mode: Mode, text: &str) -> Result<Option<AutoCompaction>, String> {
    let time = match (mode, text.parse::<u64>()) {
        (Mode::Revision, Ok(count)) => return Ok((count > 0).then_some(AutoCompaction::Revisions(count))),
        (Mode::Revision, Err(_)) => return Err("in the mode revision, write a number such as 1000".to_owned()),
        (Mode::Periodic, Ok(hours)) => Duration::from_secs(hours.saturating_mul(3600)),
        (Mode::Periodic, Err(_)) => duration::parse(text)?,
    };
    Ok((!time.is_zero()).then_some(AutoCompaction::Periodic(time)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_on_memory_that_the_gateway_cannot_keep_is_refused() {
        let refusal = "that is 512 bytes, but the gateway needs at least 128 MiB".to_owned();
        assert_eq!(["128MiB", "512"].map(parse_memory), [Ok(128 << 20), Err(refusal)]);
    }

    #[test]
    fn a_retention_is_read_as_etcd_reads_it() {
        let minutes = |count| Ok(Some(AutoCompaction::Periodic(Duration::from_mins(count))));
        assert_eq!(
            ["2", "1h30m", "0", "0s"].map(|text| retention(Mode::Periodic, text)),
            [minutes(120), minutes(90), Ok(None), Ok(None)]
        );
        assert_eq!(["2", "0"].map(|text| retention(Mode::Revision, text)), [Ok(Some(AutoCompaction::Revisions(2))), Ok(None)]);
        assert!(retention(Mode::Revision, "1h").is_err());
    }
}
