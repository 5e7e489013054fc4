//! The `--receipt` option of the key-value commands, and the file that it writes.

use pbft_client::command::client_home::client_failure;
use pbft_client::{Client, Receipt, ReceiptError};
use pbft_kv::Store;
use pbft_os::command::failure::Failure;
use pbft_os::paths::PathError;
use pbft_os::{ExitCode, Kind, Output};
use pbft_text::Limit;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// A listing has a receipt for each of its pages.
pub const RECEIPT_LIMIT: Limit = Limit { name: "a receipt file", bytes: 256 << 20 };

/// A receipt shows keys and values, and cannot be made again later. It therefore replaces only an empty file, as `mktemp` makes one.
const RECEIPT: Kind = Kind { name: RECEIPT_LIMIT.name, private: true, replaces: Some(|_| false) };

#[derive(Clone, Debug, Default, clap::Args)]
pub struct ReceiptOption {
    /// Write a proof of the request and its result to this new file, which only its owner may read. Whoever is given it can check it
    /// with `pbft receipt verify`.
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
}

/// The receipts of one command, and the file that will hold them.
pub struct ReceiptFile {
    path: PathBuf,
    output: Output,
    text: Arc<Mutex<String>>,
}

impl ReceiptOption {
    /// Starts the file, if one was asked for. Call it before the request, so that a bad path costs no receipt.
    pub fn create(&self) -> Result<Option<ReceiptFile>, Failure> {
        let Some(path) = self.receipt.clone() else { return Ok(None) };
        if path == Path::new("-") {
            return Err(Failure::new(ExitCode::Usage, "Usage", "--receipt needs a file; for standard output, write /dev/stdout"));
        }
        let output = RECEIPT.create(&path).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => {
                let problem = "it exists, and a receipt replaces no file, so nothing was sent; choose another name";
                Failure::from(PathError::write(&path, io::Error::new(ErrorKind::AlreadyExists, problem)))
            }
            _ => PathError::write(&path, error).into(),
        })?;
        Ok(Some(ReceiptFile { path, output, text: Arc::default() }))
    }

    /// Runs `work`, and writes the receipts that it adds, even if it then fails: a refusal by the store is a result too.
    pub fn collect<T>(&self, work: impl FnOnce(Option<&ReceiptFile>) -> Result<T, Failure>) -> Result<T, Failure> {
        let file = self.create()?;
        let result = work(file.as_ref());
        match (result, file.map_or(Ok(()), ReceiptFile::commit)) {
            (Err(failure), Err(unwritten)) => Err(Failure { message: format!("{failure}; {unwritten}"), ..failure }),
            (result, written) => result.and_then(|value| written.map(|()| value)),
        }
    }
}

impl ReceiptFile {
    pub fn add(&self, receipt: &Receipt) {
        append(&self.text, receipt);
    }

    /// A store that adds the receipt of each command to this file.
    pub fn record(&self, store: &Store) -> Store {
        let text = self.text.clone();
        store.with_receipts(move |receipt| append(&text, &receipt))
    }

    /// Writes the file, unless there is no receipt.
    pub fn commit(self) -> Result<(), Failure> {
        let text = self.text.lock().unwrap_or_else(PoisonError::into_inner);
        let written = match text.len() as u64 {
            0 => return Err(Failure::io(format!("there is no receipt, so {} was not written", self.path.display()))),
            bytes if bytes > RECEIPT_LIMIT.bytes => Err(io::Error::other("the receipts exceed 256 MiB, so read a smaller range")),
            _ => self.output.file().write_all(text.as_bytes()).and_then(|()| self.output.commit()),
        };
        written.map_err(|error| Failure::io(format!("the request was executed, but cannot write {}: {error}", self.path.display())))
    }
}

fn append(text: &Mutex<String>, receipt: &Receipt) {
    let mut text = text.lock().unwrap_or_else(PoisonError::into_inner);
    if text.len() as u64 <= RECEIPT_LIMIT.bytes {
        text.push_str(&receipt.to_text());
    }
}

/// Converts an error of `client` to a failure.
pub fn receipt_failure(client: &Client, error: &ReceiptError) -> Failure {
    match error {
        ReceiptError::Request(error) => client_failure(client, error),
        error => Failure::new(ExitCode::Unknown, "NoReceipt", error),
    }
}
