//! Validates batches independently of the replica's code, and checks the replica's validation at each limit (R4).

use super::Checker;
use crate::checks::invariant::Invariant;
use crate::genesis::client_key;
use pbft_message::{Blob, Blobs, ClientId, Proposal, Request, Signed, Timestamp, batch_digest, codec};

/// The encoded size of a signature, including its length prefix.
const SIGNATURE_BYTES: usize = 72;

impl Checker {
    /// Whether a body is a valid batch, judged by its size, requests and signatures. An empty body is the null request.
    pub(super) fn is_valid_body(&mut self, body: &Blob) -> bool {
        if body.is_empty() {
            return true;
        }
        let digest = batch_digest(body);
        if let Some(known) = self.observed.valid_bodies.get(&digest) {
            return *known;
        }
        let valid = self.validate_body(body);
        self.observed.valid_bodies.insert(digest, valid);
        valid
    }

    /// Checks batch validation at each limit and just beyond it. Liars are primary too rarely to try all of these.
    pub fn check_limits(&mut self) {
        let (limits, key) = (&self.genesis.parameters, client_key(0));
        let signed = |operations: &[Vec<u8>]| {
            let request = Request { client: ClientId(key.public()), timestamp: Timestamp(1), operations: Blobs::new(operations) };
            self.authenticator.sign_request(request, &key)
        };
        let body = |requests: Vec<Signed<Request>>| Blob::from(codec::encode(&(0_u64, requests)));
        let min = codec::encoded_size(&signed(&[vec![]]));
        let of_size = |bytes: usize| signed(&[vec![0; bytes - min]]);
        let (capacity, part) = (limits.max_batch_bytes - body(vec![]).len(), limits.max_request_bytes / 2);
        let filling = vec![of_size(part); capacity / part - 1];
        let mut cases = vec![("no request", vec![], false), ("no operation", vec![signed(&[])], false)];
        for (more, is_valid) in [(0, true), (1, false)] {
            cases.extend([
                ("many operations", vec![signed(&vec![vec![]; limits.max_operations + more])], is_valid),
                ("a large request", vec![of_size(limits.max_request_bytes + more)], is_valid),
                ("many bytes", [filling.clone(), vec![of_size(part + capacity % part + more)]].concat(), is_valid),
            ]);
        }
        for (what, requests, is_valid) in cases {
            let is_accepted = matches!(self.authenticator.verify_body(body(requests)), Proposal::Valid(_));
            self.expect(is_accepted == is_valid, Invariant::LimitsAreExact, || {
                format!(
                    "a batch with {what} is {}",
                    if is_accepted { "valid beyond the limit" } else { "invalid within the limit" }
                )
            });
        }
    }

    fn validate_body(&self, body: &Blob) -> bool {
        let limits = &self.genesis.parameters;
        let Ok((_, requests)) = codec::decode::<(u64, Vec<Signed<Request>>)>(body) else { return false };
        let fits = |request: &Signed<Request>| {
            let operations = request.operations.len();
            (1..=limits.max_operations).contains(&operations)
                && codec::encode(&**request).len() + SIGNATURE_BYTES <= limits.max_request_bytes
        };
        let whole = body.len() <= limits.max_batch_bytes && !requests.is_empty() && requests.iter().all(fits);
        whole && self.authenticator.verify_requests(requests).iter().all(Result::is_ok)
    }
}
