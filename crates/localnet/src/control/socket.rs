//! The Unix socket at which a devnet takes the orders of `pbft devnet lie`: one line of JSON in each direction.
//!
//! The socket is in a temporary directory that only its owner can enter, and the devnet's directory has a symbolic link to it.
//! So the devnet's path may be longer than a socket's.

use super::action::ClusterAction;
use super::dispatch::{Job, submit};
use crate::Cluster;
use crate::live_view::server::ControlError;
use pbft_byzantine::{Lie, UnknownStrategy};
use pbft_message::ReplicaId;
use pbft_os::command::failure::Failure;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;

/// The name of the link in the devnet's directory.
const LINK: &str = "control.sock";
/// Maximum length of a line, in bytes.
const MAX_LINE: u64 = 16 << 10;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
pub struct Order {
    pub replica: ReplicaId,
    /// `None` makes the replica honest.
    pub strategy: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub enum Answer {
    Done(String),
    Invalid(String),
    Failed(String),
}

/// The devnet's end. Dropping it removes the link.
pub struct Socket {
    listener: UnixListener,
    link: PathBuf,
}

impl Socket {
    /// Listens at `path`. The cluster's replicas must be running, which shows that an existing link is stale.
    pub fn bind(path: &Path, cluster: &Cluster) -> Result<Self, Failure> {
        let link = cluster.home(ReplicaId(0)).with_file_name(LINK);
        let failed = |error| Failure::io(format!("cannot create {}: {error}", link.display()));
        let listener = UnixListener::bind(path).map_err(failed)?;
        if link.is_symlink() {
            fs::remove_file(&link).map_err(failed)?;
        }
        std::os::unix::fs::symlink(path, &link).map_err(failed)?;
        Ok(Self { listener, link })
    }

    /// Never returns.
    pub(super) async fn serve(&self, jobs: &mpsc::Sender<Job>) {
        loop {
            match self.listener.accept().await {
                Ok((stream, _)) => drop(tokio::spawn(answer(stream, jobs.clone()))),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.link);
    }
}

async fn answer(mut stream: UnixStream, jobs: mpsc::Sender<Job>) -> io::Result<()> {
    let answer = match perform(read_line(&mut stream).await?, &jobs).await {
        Ok(text) => Answer::Done(text),
        Err(ControlError::Invalid(text)) => Answer::Invalid(text),
        Err(ControlError::Failed(text)) => Answer::Failed(text),
    };
    write_line(&mut stream, &answer).await
}

async fn perform(order: Order, jobs: &mpsc::Sender<Job>) -> Result<String, ControlError> {
    let lie = order.strategy.as_deref().map(str::parse::<Lie>).transpose();
    let lie = lie.map_err(|error: UnknownStrategy| ControlError::Invalid(error.to_string()))?;
    submit(ClusterAction::Stage { replica: order.replica, lie }, jobs).await
}

/// Connects to the devnet that runs in `folder`.
pub async fn connect(folder: &Path) -> io::Result<UnixStream> {
    UnixStream::connect(fs::read_link(folder.join(LINK))?).await
}

/// Sends an order, and waits until it has been carried out.
pub async fn send(mut stream: UnixStream, order: &Order) -> io::Result<Answer> {
    write_line(&mut stream, order).await?;
    read_line(&mut stream).await
}

async fn read_line<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut line = String::new();
    if BufReader::new(stream.take(MAX_LINE)).read_line(&mut line).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_str(&line)?)
}

async fn write_line(stream: &mut UnixStream, value: &impl Serialize) -> io::Result<()> {
    let line = serde_json::to_string(value)? + "\n";
    stream.write_all(line.as_bytes()).await
}
