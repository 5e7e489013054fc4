//! Reads files and streams up to a size limit.

use pbft_text::{Limit, ReadError, decode_text, parse_toml};
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Reads a file, pipe or device. An oversized file is refused without reading it.
pub fn read_bytes(path: &Path, limit: Limit) -> Result<Vec<u8>, ReadError> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let length = if metadata.is_file() { metadata.len() } else { 0 };
    if length > limit.bytes {
        return Err(ReadError::TooLarge(limit));
    }
    // A buffer that grows would leave copies of a secret key in freed memory.
    read_into(Vec::with_capacity(usize::try_from(length).unwrap_or(0)), file, limit)
}

/// Reads a stream, such as standard input, to its end. Stops as soon as it exceeds the limit.
pub fn read_stream(stream: impl Read, limit: Limit) -> Result<Vec<u8>, ReadError> {
    read_into(Vec::new(), stream, limit)
}

/// Reads a text file, as [`decode_text`] describes.
pub fn read_text(path: &Path, limit: Limit) -> Result<String, ReadError> {
    decode_text(&read_bytes(path, limit)?)
}

/// Reads and parses a TOML file.
pub fn read_toml<T: DeserializeOwned>(path: &Path, limit: Limit) -> Result<T, ReadError> {
    parse_toml(&read_text(path, limit)?)
}

fn read_into(mut bytes: Vec<u8>, stream: impl Read, limit: Limit) -> Result<Vec<u8>, ReadError> {
    stream.take(limit.bytes.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit.bytes { Err(ReadError::TooLarge(limit)) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn an_input_may_reach_its_limit_but_not_exceed_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(Limit::KEY.bytes).unwrap();
        assert_eq!(read_bytes(file.path(), Limit::KEY).unwrap().len(), 65_536);
        file.as_file().set_len(65_537).unwrap();
        assert_eq!(read_bytes(file.path(), Limit::KEY).unwrap_err().to_string(), "too large: the limit for a key file is 64 KiB");
    }

    #[test]
    fn an_endless_input_is_refused() {
        assert!(matches!(read_stream(io::repeat(0), Limit::KEY), Err(ReadError::TooLarge(Limit::KEY))));
        assert!(matches!(read_bytes(Path::new("/dev/zero"), Limit::CONFIG), Err(ReadError::TooLarge(Limit::CONFIG))));
    }
}
