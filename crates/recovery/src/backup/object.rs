//! The name of a stored file: `SOURCE-CHECKSUM-SIZE`.
//!
//! A listing of the names tells which files need no upload, and an object can be checked without the key that decrypts it.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fmt;
use std::io::{self, Write};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Object {
    /// Identifies the plain text and its recipients.
    pub(crate) source: [u8; 32],
    /// The SHA-256 of the stored bytes.
    checksum: [u8; 32],
    pub(crate) bytes: u64,
}

impl fmt::Display for Object {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}-{}", hex::encode(self.source), hex::encode(self.checksum), self.bytes)
    }
}

impl From<Object> for String {
    fn from(object: Object) -> Self {
        object.to_string()
    }
}

impl TryFrom<String> for Object {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        let digest = |digits: &str| hex::decode(digits).ok()?.try_into().ok();
        let mut parts = name.split('-');
        let mut parse =
            || Some(Self { source: digest(parts.next()?)?, checksum: digest(parts.next()?)?, bytes: parts.next()?.parse().ok()? });
        parse().filter(|object| object.to_string() == name).ok_or("not the name of an object")
    }
}

/// A writer that computes the name of the bytes that pass through it.
pub struct ChecksumWriter<W> {
    inner: W,
    hasher: Sha256,
    bytes: u64,
}

impl<W> ChecksumWriter<W> {
    pub fn new(inner: W) -> Self {
        Self { inner, hasher: Sha256::new(), bytes: 0 }
    }

    pub fn finish(self, source: [u8; 32]) -> Object {
        Object { source, checksum: self.hasher.finalize().into(), bytes: self.bytes }
    }
}

impl<W: Write> Write for ChecksumWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write_all(bytes)?;
        self.hasher.update(bytes);
        self.bytes = self.bytes.saturating_add(bytes.len() as u64);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
