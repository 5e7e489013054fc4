//! Measures the signature floor: the minimum cost of a request, which is signed once and verified by every replica.

use super::figures::rounded;
use pbft_crypto::{Digest, SecretKey, SignedDigest, verify_all};
use rustix::time::{ClockId, clock_gettime};
use serde::Serialize;
use std::time::{Duration, Instant};

/// The cost of signing and verifying, in microseconds of one core while all cores are busy.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct SignatureCost {
    /// The number of distinct signing keys.
    pub keys: usize,
    /// The number of signatures verified in one batch.
    pub batch: usize,
    /// The time to create one signature.
    pub sign_us: f64,
    /// The time to verify one signature as part of a batch.
    pub verify_us: f64,
}

impl SignatureCost {
    /// Measures on all cores at once for `time`. Each core's fastest round counts, because interference only slows a round down.
    pub fn measure(keys: usize, batch: usize, time: Duration) -> Self {
        let measured: Vec<(f64, f64)> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..cores()).map(|_| scope.spawn(move || best_rounds(keys, batch, time))).collect();
            threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
        });
        let mean = |of: fn(&(f64, f64)) -> f64| measured.iter().map(of).sum::<f64>() / measured.len() as f64;
        Self { keys, batch, sign_us: mean(|cost| cost.0), verify_us: mean(|cost| cost.1) }
    }

    /// Rounds the times for display.
    pub fn rounded(self) -> Self {
        Self { sign_us: rounded(self.sign_us), verify_us: rounded(self.verify_us), ..self }
    }

    /// The throughput, in operations per second, if clients and replicas did nothing but sign and verify requests.
    pub fn floor(&self, cores: usize, replicas: usize, operations_per_request: f64) -> f64 {
        let request = self.verify_us.mul_add(replicas as f64, self.sign_us);
        cores as f64 * 1e6 * operations_per_request / request
    }
}

/// The number of cores available to this process.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get)
}

/// The fastest observed times to sign and to batch-verify, in microseconds per signature.
fn best_rounds(keys: usize, batch: usize, time: Duration) -> (f64, f64) {
    let keys: Vec<SecretKey> = (0..keys.max(1) as u64).map(|number| SecretKey::from_seed(&seed(number))).collect();
    let digests: Vec<Digest> = (0..batch.max(1) as u64).map(|number| Digest::of("pbft bench", &[&number.to_le_bytes()])).collect();
    let sign = || -> Vec<SignedDigest> {
        let signed =
            |(key, digest): (&SecretKey, &Digest)| SignedDigest { key: key.public(), digest: *digest, signature: key.sign(digest) };
        keys.iter().cycle().zip(&digests).map(signed).collect()
    };
    let claims = sign();
    let started = Instant::now();
    let (mut signing, mut verifying) = (f64::INFINITY, f64::INFINITY);
    while started.elapsed() < time {
        signing = signing.min(micros_each(claims.len(), || drop(sign())));
        verifying = verifying.min(micros_each(claims.len(), || drop(verify_all(&claims))));
    }
    (signing, verifying)
}

fn micros_each(count: usize, work: impl FnOnce()) -> f64 {
    let started = thread_time();
    work();
    thread_time().saturating_sub(started).as_secs_f64() * 1e6 / count as f64
}

/// The CPU time of the current thread.
pub fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn seed(number: u64) -> [u8; 32] {
    *Digest::of("pbft bench key", &[&number.to_le_bytes()]).as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_is_one_signature_and_n_verifications_per_request() {
        let cost = SignatureCost { keys: 4, batch: 256, sign_us: 17.5, verify_us: 6.7 };
        assert_eq!(cost.floor(2, 4, 1.0).round(), 45_147.0);
        assert_eq!(cost.floor(2, 4, 100.0).round(), 4_514_673.0);
        assert_eq!(cost.floor(4, 7, 1.0).round(), (4e6_f64 / (17.5 + 7.0 * 6.7)).round());
    }
}
