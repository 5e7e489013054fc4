//! The format and names of chunk files.
//!
//! A file is a sequence of pages of 4 KiB, each with 4,092 bytes of the chunk and a crc32c. The last page is shorter than the others
//! and may hold only its checksum, so a truncated file is recognised. A checksum also covers the chunk's digest and the page's number,
//! so a page that was written to the wrong place is recognised too.

use crate::{Disk, DiskError};
use pbft_chunkmap::chunk_digest;
use pbft_crypto::Digest;
use std::io::{self, ErrorKind};
use std::ops::Range;

const PAGE_BYTES: usize = 4096;
const CONTENT_BYTES: usize = PAGE_BYTES - 4;

const PREFIX: &str = "chunk-";
const SUFFIX: &str = ".bin";
/// Added to the name of a file until it is complete.
pub const TEMPORARY_SUFFIX: &str = ".tmp";
/// Added to the name of a file that failed a read.
pub const DAMAGED_SUFFIX: &str = ".damaged";

pub fn name(digest: &Digest) -> String {
    // Every read needs the name, and this is much quicker than formatting it.
    let mut digits = [0; 64];
    let _ = hex::encode_to_slice(digest.as_bytes(), &mut digits);
    [PREFIX, str::from_utf8(&digits).unwrap_or_default(), SUFFIX].concat()
}

/// The digest in the name of a chunk file, and the suffix that was added to the name. `None` for other files.
pub fn parse_name(file: &str) -> Option<(Digest, &str)> {
    let (digest, suffix) = file.strip_prefix(PREFIX)?.split_once(SUFFIX)?;
    let digest = Digest::from_bytes(hex::decode(digest).ok()?.try_into().ok()?);
    (file.starts_with(&name(&digest)) && ["", TEMPORARY_SUFFIX, DAMAGED_SUFFIX].contains(&suffix)).then_some((digest, suffix))
}

fn checksum(digest: &Digest, page: usize, content: &[u8]) -> [u8; 4] {
    let seed = crc32c::crc32c_append(crc32c::crc32c(digest.as_bytes()), &(page as u64).to_le_bytes());
    crc32c::crc32c_append(seed, content).to_le_bytes()
}

/// Writes a chunk's file. It has its name only once its contents are durable; the name is durable after the directory's next sync.
pub fn write(disk: &mut dyn Disk, digest: &Digest, chunk: &[u8]) -> Result<(), DiskError> {
    let (whole, last) = chunk.as_chunks::<CONTENT_BYTES>();
    let mut pages = Vec::with_capacity(whole.len().saturating_add(1).saturating_mul(PAGE_BYTES));
    for (page, content) in whole.iter().map(<[u8; CONTENT_BYTES]>::as_slice).chain([last]).enumerate() {
        pages.extend_from_slice(content);
        pages.extend_from_slice(&checksum(digest, page, content));
    }
    let file = name(digest);
    let temporary = format!("{file}{TEMPORARY_SUFFIX}");
    disk.create(&temporary)?;
    let written = disk.write_at(&temporary, 0, &pages).and_then(|()| disk.sync(&temporary));
    if written.as_ref().is_err_and(DiskError::is_full) {
        // The journal needs the space. A file that cannot be removed now is removed at the next start.
        let _ = disk.remove(&temporary);
    }
    written.and_then(|()| disk.rename(&temporary, &file))
}

/// The numbers of the pages that hold a part of a chunk.
const fn pages_of(range: &Range<usize>) -> Range<usize> {
    range.start / CONTENT_BYTES..range.end.div_ceil(CONTENT_BYTES)
}

pub fn prefetch(disk: &mut dyn Disk, digest: &Digest, range: &Range<usize>) {
    let pages = pages_of(range);
    disk.prefetch(&name(digest), pages.start.saturating_mul(PAGE_BYTES) as u64, pages.len().saturating_mul(PAGE_BYTES) as u64);
}

/// The number of the last page that holds a part of a chunk.
pub const fn last_page_of(range: &Range<usize>) -> usize {
    pages_of(range).end.saturating_sub(1)
}

/// Reads and checks the pages that hold a part of a chunk. Returns their offset in the chunk, and all of their contents.
pub fn read_around(disk: &mut dyn Disk, digest: &Digest, range: &Range<usize>) -> Result<(usize, Vec<u8>), DiskError> {
    let pages = pages_of(range);
    let offset = pages.start.saturating_mul(CONTENT_BYTES);
    let contents = read_pages(disk, digest, pages.start, pages.len().saturating_mul(PAGE_BYTES) as u64, 0..usize::MAX)?;
    if offset.saturating_add(contents.len()) >= range.end { Ok((offset, contents)) } else { Err(truncated(digest)) }
}

/// Reads and checks a part of a chunk.
pub fn read(disk: &mut dyn Disk, digest: &Digest, range: Range<usize>) -> Result<Vec<u8>, DiskError> {
    let pages = pages_of(&range);
    let skipped = range.start % CONTENT_BYTES;
    let length = pages.len().saturating_mul(PAGE_BYTES) as u64;
    let content = read_pages(disk, digest, pages.start, length, skipped..skipped.saturating_add(range.len()))?;
    if content.len() == range.len() { Ok(content) } else { Err(truncated(digest)) }
}

/// Reads and checks a whole chunk.
pub fn read_all(disk: &mut dyn Disk, digest: &Digest) -> Result<Vec<u8>, DiskError> {
    let size = disk.size(&name(digest))?;
    if size.is_multiple_of(PAGE_BYTES as u64) {
        return Err(truncated(digest));
    }
    read_pages(disk, digest, 0, size, 0..usize::MAX)
}

/// Like [`read_all`], and checks the digest too. Anyone can compute checksums, so they do not expose a forged file.
pub fn read_verified(disk: &mut dyn Disk, digest: &Digest) -> Result<Vec<u8>, DiskError> {
    let chunk = read_all(disk, digest)?;
    if chunk_digest(&chunk) == *digest { Ok(chunk) } else { Err(corrupt(digest, "the contents have another digest".to_owned())) }
}

/// Checks `length` bytes of pages, or fewer if the file ends first, and returns the `wanted` part of their contents.
fn read_pages(disk: &mut dyn Disk, digest: &Digest, first: usize, length: u64, wanted: Range<usize>) -> Result<Vec<u8>, DiskError> {
    let pages = disk.read_at(&name(digest), first.saturating_mul(PAGE_BYTES) as u64, length)?;
    let mut contents = Vec::with_capacity(pages.len().min(wanted.len()));
    let mut skipped = wanted.start;
    for (page, bytes) in (first..).zip(pages.chunks(PAGE_BYTES)) {
        let content = match bytes.split_last_chunk() {
            Some((content, found)) if *found == checksum(digest, page, content) => content,
            _ => return Err(corrupt(digest, format!("page {page} has a wrong checksum"))),
        };
        let rest = content.get(skipped..).unwrap_or_default();
        skipped = skipped.saturating_sub(content.len());
        let missing = wanted.len().saturating_sub(contents.len());
        contents.extend_from_slice(rest.get(..missing).unwrap_or(rest));
    }
    Ok(contents)
}

fn truncated(digest: &Digest) -> DiskError {
    corrupt(digest, "the file is cut off".to_owned())
}

fn corrupt(digest: &Digest, reason: String) -> DiskError {
    DiskError::new("read", &name(digest), io::Error::new(ErrorKind::InvalidData, reason))
}
