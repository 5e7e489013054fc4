//! Writes bytes to text files as lines of hexadecimal digits, which survive mail.

use crate::Blob;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

const LINE_BYTES: usize = 36;

pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    if !serializer.is_human_readable() {
        return serializer.serialize_bytes(bytes);
    }
    serializer.serialize_str(&bytes.chunks(LINE_BYTES).map(hex::encode).collect::<Vec<String>>().join("\n"))
}

pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    if !deserializer.is_human_readable() {
        return Blob::deserialize(deserializer).map(|blob| blob.0.into());
    }
    hex::decode(String::deserialize(deserializer)?.split_whitespace().collect::<String>()).map_err(D::Error::custom)
}
