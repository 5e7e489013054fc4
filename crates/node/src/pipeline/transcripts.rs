//! The transcripts of a program's latest batches, in two files of `data/` that only the replica's user can read.
//!
//! A frame is the length of an encoded transcript in 4 bytes, and then the transcript. Nothing is synced, because nothing relies on it.

use pbft_message::{SequenceNumber, Transcript, codec};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const NEWER_FILE: &str = "transcripts.new";
const OLDER_FILE: &str = "transcripts.old";
/// The newer file replaces the older one when the next frame would take it beyond this size.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// A larger transcript is left out.
const MAX_TRANSCRIPT_BYTES: u32 = 32 << 20;
const LENGTH_BYTES: u64 = 4;

/// Appends transcripts. It creates no file until the first one.
pub struct TranscriptWriter {
    data: PathBuf,
    file: Option<File>,
    size: u64,
    has_failed: bool,
}

impl TranscriptWriter {
    pub const fn new(data: PathBuf) -> Self {
        Self { data, file: None, size: 0, has_failed: false }
    }

    /// A failure only ends the recording, because the replica does not depend on it.
    pub fn append(&mut self, transcript: &Transcript) {
        if self.has_failed {
            return;
        }
        if let Err(error) = self.try_append(transcript) {
            self.has_failed = true;
            tracing::warn!(%error, "cannot write {NEWER_FILE}: pbft service batch will lack the batches until the next start");
        }
    }

    fn try_append(&mut self, transcript: &Transcript) -> io::Result<()> {
        let length = u32::try_from(codec::encoded_size(transcript)).ok();
        let Some(length) = length.filter(|length| *length <= MAX_TRANSCRIPT_BYTES) else { return Ok(()) };
        // Integers are encoded in a fixed width.
        let frame = codec::encode(&(length, transcript));
        let mut file = match self.file.take() {
            Some(file) => file,
            None => self.open()?,
        };
        if self.size.saturating_add(frame.len() as u64) > MAX_FILE_BYTES {
            fs::rename(self.data.join(NEWER_FILE), self.data.join(OLDER_FILE))?;
            file = self.open()?;
        }
        file.write_all(&frame)?;
        self.size = self.size.saturating_add(frame.len() as u64);
        self.file = Some(file);
        Ok(())
    }

    /// Opens the newer file, and cuts off a frame that a crash has torn.
    fn open(&mut self) -> io::Result<File> {
        let path = self.data.join(NEWER_FILE);
        self.size = read_frames(&path, |_| {})?;
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
        file.set_len(self.size)?;
        Ok(file)
    }
}

/// The recorded executions of a batch, oldest first. There are several if a restart has replayed it with another outcome.
pub fn read_transcripts(data: &Path, sequence: SequenceNumber) -> io::Result<Vec<Transcript>> {
    let mut found = Vec::new();
    for name in [OLDER_FILE, NEWER_FILE] {
        read_frames(&data.join(name), |bytes| {
            let transcript = codec::decode::<Transcript>(bytes).ok();
            found.extend(transcript.filter(|transcript| transcript.sequence == sequence));
            found.dedup();
        })?;
    }
    Ok(found)
}

/// Passes each whole frame to `take`, and returns their size. A missing file has none.
fn read_frames(path: &Path, mut take: impl FnMut(&[u8])) -> io::Result<u64> {
    let mut reader = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        opened => BufReader::new(opened?.take(MAX_FILE_BYTES)),
    };
    let (mut size, mut bytes) = (0_u64, Vec::new());
    loop {
        let mut length = [0; 4];
        match reader.read_exact(&mut length) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(size),
            read => read?,
        }
        let length = u64::from(u32::from_le_bytes(length));
        bytes.clear();
        reader.by_ref().take(length).read_to_end(&mut bytes)?;
        if length == 0 || bytes.len() as u64 != length {
            return Ok(size);
        }
        take(&bytes);
        size = size.saturating_add(LENGTH_BYTES).saturating_add(length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn transcript(sequence: u64, writes: Vec<u8>) -> Transcript {
        let sequence = SequenceNumber(sequence);
        Transcript { sequence, time: 0, requests: Vec::new(), encoded_writes: vec![writes.into()], omitted_writes: 0 }
    }

    #[test]
    fn a_replay_after_a_torn_write_keeps_the_first_execution() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(NEWER_FILE);
        let (first, other) = (transcript(1, vec![1]), transcript(1, vec![2]));
        for execution in [&first, &first, &other] {
            TranscriptWriter::new(folder.path().to_owned()).append(execution);
            OpenOptions::new().append(true).open(&path).unwrap().write_all(&[9, 0, 0, 0, 1]).unwrap();
        }
        assert_eq!(read_transcripts(folder.path(), SequenceNumber(1)).unwrap(), [first, other]);
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn the_oldest_file_and_an_oversize_transcript_are_dropped() {
        let folder = tempfile::tempdir().unwrap();
        let mut writer = TranscriptWriter::new(folder.path().to_owned());
        for sequence in 1..=3 {
            writer.append(&transcript(sequence, Vec::new()));
            writer.size = MAX_FILE_BYTES;
        }
        writer.append(&transcript(4, vec![0; MAX_TRANSCRIPT_BYTES as usize]));
        let counts = [1, 2, 3, 4].map(|sequence| read_transcripts(folder.path(), SequenceNumber(sequence)).unwrap().len());
        assert_eq!(counts, [0, 1, 1, 0]);
    }
}
