//! The reports with which replicas confirm the outcome of a *round*: some calls that each replica's program runs (R40).

use crate::call::{FAILED, OUTCOMES_DIFFER};
use crate::{Blob, Parameters, codec};
use pbft_crypto::Digest;
use serde::{Deserialize, Serialize};

/// The start of a report's operation.
const PREFIX: &[u8] = b"round";
/// The size of a request with a report, apart from the bytes of its part.
const REPORT_OVERHEAD_BYTES: usize = 384;
/// A round of 1,024 small calls fits one part.
const MAX_PART_BYTES: usize = 512 << 10;
/// The size limit of a request with a report.
pub const MAX_REPORT_BYTES: usize = MAX_PART_BYTES + REPORT_OVERHEAD_BYTES;

/// A replica's statement about a round. It is the only operation of a request that the replica signs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The round's number.
    pub round: u64,
    /// The statement.
    pub body: ReportBody,
}

/// The kinds of report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportBody {
    /// The replica has run the round.
    Ran {
        /// The digest of the outcome's first part, or the reason why there is no outcome.
        outcome: Result<Digest, Failure>,
        /// The time that the run took, in microseconds.
        micros: u64,
        /// The first part, if this replica sends it unasked.
        part: Option<Part>,
    },
    /// The round's time is too far behind the replica's clock.
    Late,
    /// The next part of the confirmed outcome.
    Supplies(Part),
    /// The replica has run the round, and did not get the confirmed outcome.
    Lacks,
}

/// The reason why a program gave no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Failure {
    /// It passed the time limit.
    TooSlow,
    /// It passed the memory limit.
    TooMuchMemory,
    /// It ended, or broke the protocol.
    Crashed,
}

/// A piece of an encoded outcome. Each names the digest of the next, so any replica can supply it, and none can alter it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The bytes.
    pub bytes: Blob,
    /// The digest of the next part, unless this is the last.
    pub next: Option<Digest>,
}

impl Report {
    /// The operation that carries the report.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &codec::encode(self)].concat()
    }

    /// Decodes an operation, or returns `None` if it is no report.
    pub fn decode(operation: &[u8]) -> Option<Self> {
        codec::decode(operation.strip_prefix(PREFIX)?).ok()
    }
}

impl Failure {
    /// The refusal of a call that fails in this way. It is a replicated result, so it never changes.
    pub const fn refusal(self) -> &'static str {
        match self {
            Self::TooSlow => "the call took too long",
            Self::TooMuchMemory => "the call needed too much memory",
            Self::Crashed => "the program crashed on this call",
        }
    }
}

impl Part {
    /// The most bytes in a part, so that its report fits a request.
    pub fn max_bytes(parameters: &Parameters) -> usize {
        parameters.max_request_bytes.saturating_sub(REPORT_OVERHEAD_BYTES).clamp(1, MAX_PART_BYTES)
    }

    /// Divides the encoded outcome of a round. Returns the parts in order, each with its digest.
    pub fn split(round: u64, outcome: &[u8], max_bytes: usize) -> Vec<(Digest, Self)> {
        let mut parts: Vec<(Digest, Self)> = Vec::new();
        for bytes in outcome.chunks(max_bytes).rev() {
            let part = Self { bytes: bytes.into(), next: parts.last().map(|(digest, _)| *digest) };
            parts.push((part.digest(round), part));
        }
        parts.reverse();
        parts
    }

    /// The digest, which covers all later parts.
    pub fn digest(&self, round: u64) -> Digest {
        Digest::of("pbft outcome", &[&codec::encode(&(round, self.next)), &self.bytes])
    }
}

/// Whether a refusal shows a defect of the program, and not a decision of its rules.
pub fn is_failure(reason: &str) -> bool {
    let of_replica = [Failure::TooSlow, Failure::TooMuchMemory, Failure::Crashed].map(Failure::refusal);
    [FAILED, OUTCOMES_DIFFER].contains(&reason) || of_replica.contains(&reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Blobs, ClientId, Domain, Epoch, Request, Timestamp, sign_request};
    use pbft_crypto::SecretKey;

    #[test]
    fn r40_each_part_names_the_next() {
        let parts = Part::split(7, b"abcde", 2);
        assert_eq!(Vec::from_iter(parts.iter().map(|(_, part)| &*part.bytes)), [&b"ab"[..], b"cd", b"e"]);
        assert_eq!(Vec::from_iter(parts.iter().map(|(_, part)| part.next)), [Some(parts[1].0), Some(parts[2].0), None]);
        assert_ne!(parts[0].0, Part::split(7, b"abcdf", 2)[0].0);
        assert_ne!(parts[0].0, Part::split(8, b"abcde", 2)[0].0);
    }

    #[test]
    fn r40_the_largest_report_fits_the_smallest_request() {
        let parameters = Parameters { max_request_bytes: 1024, ..Parameters::default() };
        let part = Part { bytes: vec![0; Part::max_bytes(&parameters)].into(), next: Some(Digest::ZERO) };
        let report = Report { round: 1, body: ReportBody::Ran { outcome: Ok(Digest::ZERO), micros: 0, part: Some(part) } };
        assert_eq!(Report::decode(&report.encode()).as_ref(), Some(&report));

        let key = SecretKey::from_seed(&[1; 32]);
        let request =
            Request { client: ClientId(key.public()), timestamp: Timestamp(1), operations: Blobs::new(&[report.encode()]) };
        let signed = sign_request(request, &Domain { cluster: Digest::ZERO, epoch: Epoch(0) }, &key);
        assert_eq!(parameters.check_request(&signed), Ok(()));
    }
}
