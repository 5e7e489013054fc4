//! `pbft put`: writes one key.

use super::errors::{unexpected, usage};
use super::input::{bytes, value_bytes};
use super::request::{Executed, Position, RequestOptions};
use super::stream::Lines;
use super::text::{EntryJson, parse_lease};
use pbft_client::command::client_home::Cluster;
use pbft_kv::Store;
use pbft_kv::store_access::has_commands;
use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::{self, ActionResult, Encoding, Entry, LeaseId, SEALING_OVERHEAD, SecretId};
use serde::Serialize;
use std::io::{IsTerminal, stdin};

/// Set a key to a value.
///
/// The result is accepted once f + 1 replicas, and therefore at least one honest replica, agree on it.
#[derive(clap::Args)]
#[command(after_help = "Examples:\
        \n  pbft put --home net/client-0 colour blue\
        \n  pbft put colour < picture.png\
        \n  pbft put worker/1 alive --lease ID\
        \n  pbft put -o json colour blue")]
pub struct Put {
    /// The key.
    key: String,
    /// The value. If it is `-` or omitted, it is read from standard input.
    #[arg(allow_hyphen_values = true)]
    value: Option<String>,
    /// Attach the key to this lease, so that it is deleted when the lease ends.
    #[arg(long, value_name = "ID", value_parser = parse_lease)]
    lease: Option<LeaseId>,
    /// Keep the lease of the existing key. Otherwise a put without --lease detaches it.
    #[arg(long, conflicts_with = "lease")]
    ignore_lease: bool,
    /// Keep the value of the existing key.
    #[arg(long, conflicts_with = "value")]
    ignore_value: bool,
    /// Also print the replaced entry.
    #[arg(long)]
    prev_kv: bool,
    /// Decode KEY from base64.
    #[arg(long)]
    key_base64: bool,
    /// Decode VALUE from base64.
    #[arg(long)]
    value_base64: bool,
    #[command(flatten)]
    options: RequestOptions,
}

#[derive(Serialize)]
struct Output {
    ok: bool,
    revision: u64,
    /// The revision at which the replaced value was set; null if there was none.
    previous_revision: Option<u64>,
    #[serde(rename = "previous", skip_serializing_if = "Option::is_none")]
    text: Option<EntryJson>,
    #[serde(flatten)]
    position: Position,
    #[serde(skip)]
    previous: Option<Entry>,
}

impl Put {
    pub fn run(self) -> ExitCode {
        self.options.client.format.end(self.put().map(|output| (output, ExitCode::Yes)), show)
    }

    fn put(&self) -> Result<Output, Failure> {
        let key = bytes("KEY", &self.key, self.key_base64)?;
        let value = self.value()?;
        let has_options = self.lease.is_some() || self.ignore_lease || self.ignore_value || self.prev_kv;
        let lease = (!self.ignore_lease).then(|| self.lease.unwrap_or(0));
        // Without --prev-kv, the replaced value need not open. A new value that looks sealed must still be sealed.
        let as_stored = !self.prev_kv && value.as_deref().and_then(SecretId::of_value).is_none();
        let options = RequestOptions { as_stored, ..self.options.clone() };
        let Executed { revision, mut results, position } = options.run(async |cluster, receipts| {
            let is_basic = !has_options && !exceeds_basic_put(cluster, &key, value.as_ref().map_or(0, Vec::len)).await;
            let encoding = if is_basic { Encoding::Operation } else { Encoding::Command };
            // `previous_revision` needs the replaced entry, which a basic put reports without being asked.
            let put = kv::Put { key: key.into(), value: value.map(Into::into), lease, previous: !is_basic };
            options.request(cluster, receipts, &put.into(), encoding).await
        })?;
        let Some(ActionResult::Put { previous, .. }) = results.pop() else { return Err(unexpected()) };
        let previous_revision = previous.as_ref().map(|entry| entry.mod_revision);
        let previous = previous.filter(|_| self.prev_kv);
        Ok(Output { ok: true, revision, previous_revision, text: previous.as_ref().map(EntryJson::from), position, previous })
    }

    /// The new value, or `None` to keep the existing one.
    fn value(&self) -> Result<Option<Vec<u8>>, Failure> {
        if self.ignore_value {
            return Ok(None);
        }
        if let Some(text) = &self.value {
            return value_bytes(text, self.value_base64).map(Some);
        }
        // An unset shell variable must not empty the key, so empty input counts as no value.
        let piped = if stdin().is_terminal() { Vec::new() } else { value_bytes("-", self.value_base64)? };
        if piped.is_empty() {
            return Err(usage(r#"VALUE is missing: give it after KEY or on standard input; "" is the empty value"#));
        }
        Ok(Some(piped))
    }
}

/// Whether a value is too large for a basic put, in a store that takes larger ones.
async fn exceeds_basic_put(cluster: &Cluster, key: &[u8], bytes: usize) -> bool {
    let limit = cluster.genesis.service.max_value_bytes;
    if bytes.saturating_add(SEALING_OVERHEAD) <= limit || !has_commands(&cluster.client) {
        return false;
    }
    bytes > limit || Store::new(cluster.client.clone()).sealed_ranges().await.is_ok_and(|ranges| ranges.around(key).is_some())
}

fn show(output: &Output) {
    let mut lines = Lines::new();
    lines.text(&format!("revision {}", output.revision));
    output.previous.iter().for_each(|entry| lines.entry(entry));
    lines.print();
}
