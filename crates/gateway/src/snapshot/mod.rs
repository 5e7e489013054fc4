//! etcd's Snapshot call, which gives a file that `etcdutl` restores.
//!
//! `capture` reads all keys while writes go on. This module sorts them by revision, and streams them as etcd's database, followed
//! by its SHA-256. The file also has the account's `users`, and the protection of the keys.

mod capture;
mod users;

use crate::api::Api;
use crate::database::{Contents, Layout, Record, write_database};
use crate::errors::gateway_error;
use crate::limits::DOWNLOAD_STALL_TIMEOUT;
use crate::protection::Protection;
use crate::proto::{EmptyRequest, SnapshotResponse};
use crate::transport::{Inbound, Outbound};
use crate::version::ETCD_CLUSTER_VERSION;
use capture::{Captured, capture};
use pbft_kv::ExternalSort;
use pbft_services::kv::KeySet;
use ring::digest::{Context, SHA256};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;
use tonic::{Code, Status};
use users::{ensure_root, read_users};

/// The most bytes in one message.
const BLOB_BYTES: usize = 64 << 10;

pub async fn serve(api: Arc<Api>, mut inbound: Inbound, outbound: Outbound) -> Result<(), Status> {
    inbound.only_small::<EmptyRequest>().await?;
    inbound.discard_during(send_snapshot(&api, &outbound)).await
}

async fn send_snapshot(api: &Api, outbound: &Outbound) -> Result<(), Status> {
    let (_permit, readable) = api.begin_scan().await?;
    let (protection, users) = tokio::join!(Box::pin(protection_of_whole_store(api, &readable)), Box::pin(read_users(api)));
    let protection = protection?;
    let mut users = users?;
    if protection.has_logins() {
        ensure_root(&mut users);
    }

    let (records, received) = mpsc::channel(1);
    // The other half is for the pages that are being read.
    let run_bytes = api.sort_bytes() / 2;
    let collecting = spawn_blocking(move || collect(received, run_bytes));
    let captured = capture(api, &readable, &protection, records).await;
    // If the sort has failed, that is why the capture has too.
    let records = file_result(collecting.await)?;
    let Captured { revision, leases } = captured?;

    // The policy may have changed meanwhile.
    if Box::pin(protection_of_whole_store(api, &readable)).await? != protection {
        return Err(gateway_error(Code::Aborted, "the protection of the keys has changed during the snapshot: repeat it"));
    }

    let contents = Contents { revision, leases, users, protection };
    let header = api.header(revision);
    let (messages, mut ready) = mpsc::channel(1);
    let encoding = spawn_blocking(move || encode(records, &contents, messages));
    while let Some(message) = ready.recv().await {
        let sent = timeout(DOWNLOAD_STALL_TIMEOUT, outbound.send(&SnapshotResponse { header, ..message })).await;
        sent.map_err(|_| gateway_error(Code::DeadlineExceeded, "the client has stopped reading the snapshot"))??;
    }
    file_result(encoding.await)
}

/// The protection of the store's keys. Fails unless `readable` holds all of them.
async fn protection_of_whole_store(api: &Api, readable: &KeySet) -> Result<Protection, Status> {
    let (check, protection) = tokio::join!(api.check_whole_store(readable), api.protection());
    check.and(protection)
}

fn file_result<T>(result: Result<io::Result<T>, JoinError>) -> Result<T, Status> {
    result.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
        let advice = "set the gateway's TMPDIR to a writable folder with room for the whole store";
        gateway_error(Code::ResourceExhausted, format!("cannot use a temporary file for the snapshot: {error}; {advice}"))
    })
}

fn collect(mut received: mpsc::Receiver<Vec<Record>>, run_bytes: usize) -> io::Result<ExternalSort<u64, Record>> {
    let mut records = ExternalSort::new(run_bytes);
    for record in std::iter::from_fn(|| received.blocking_recv()).flatten() {
        records.push(record.revision, record)?;
    }
    Ok(records)
}

fn encode(mut records: ExternalSort<u64, Record>, contents: &Contents, messages: mpsc::Sender<SnapshotResponse>) -> io::Result<()> {
    let layout = write_database(&mut io::sink(), Layout::default(), records.sorted()?, contents)?;
    let blobs = Blobs { messages, remaining_bytes: layout.bytes(), hash: Context::new(&SHA256) };
    let mut output = BufWriter::with_capacity(BLOB_BYTES, blobs);
    write_database(&mut output, layout, records.sorted()?, contents)?;
    let mut blobs = output.into_inner()?;
    blobs.write_all(blobs.hash.clone().finish().as_ref())
}

/// Turns the file's bytes into messages, and hashes them.
struct Blobs {
    messages: mpsc::Sender<SnapshotResponse>,
    /// The bytes of the database that are still to come. As in etcd, the hash does not count.
    remaining_bytes: u64,
    hash: Context,
}

impl Write for Blobs {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let blob = bytes.get(..BLOB_BYTES).unwrap_or(bytes);
        self.hash.update(blob);
        self.remaining_bytes = self.remaining_bytes.saturating_sub(blob.len() as u64);
        let message = SnapshotResponse {
            header: None,
            remaining_bytes: self.remaining_bytes,
            blob: blob.to_vec().into(),
            version: ETCD_CLUSTER_VERSION.to_owned(),
        };
        self.messages.blocking_send(message).map(|()| blob.len()).map_err(|_| ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
