//! Spreads the verification of many signatures over the caller's threads.

use crate::{SignedDigest, verify_all};

/// Smaller batches cost more per signature.
const MIN_PER_JOB: usize = 64;

/// A part of the signatures to verify.
#[derive(Debug)]
pub struct Job<'a> {
    claims: &'a [SignedDigest],
    /// The indices of the invalid claims, once the job has run.
    invalid: Option<Vec<usize>>,
}

impl Job<'_> {
    /// Verifies the job's signatures, unless that has been done.
    pub fn run(&mut self) {
        self.invalid.get_or_insert_with(|| verify_all(self.claims).err().unwrap_or_default());
    }
}

/// Threads that can run jobs. They affect only the speed: a job that they skip runs on the calling thread.
#[derive(Clone, Copy, Debug)]
pub struct Workers<F> {
    /// The number of jobs that can run at once.
    pub count: usize,
    /// Runs the jobs, and returns when all are done.
    pub run: F,
}

impl Workers<fn(&mut [Job<'_>])> {
    /// Only the calling thread.
    pub const NONE: Self = Self { count: 1, run: |_| () };
}

impl<F: Fn(&mut [Job<'_>])> Workers<F> {
    /// Like [`verify_all`], with the same result.
    pub fn verify_all(&self, claims: &[SignedDigest]) -> Result<(), Vec<usize>> {
        let parts = (claims.len() / MIN_PER_JOB).min(self.count);
        if parts < 2 {
            return verify_all(claims);
        }
        // Signatures of one key are cheaper together.
        let mut sorted: Vec<(usize, SignedDigest)> = claims.iter().copied().enumerate().collect();
        sorted.sort_by_key(|(_, claim)| claim.key);
        let (places, sorted): (Vec<usize>, Vec<SignedDigest>) = sorted.into_iter().unzip();
        let size = claims.len().div_ceil(parts);
        let mut jobs: Vec<Job<'_>> = sorted.chunks(size).map(|claims| Job { claims, invalid: None }).collect();
        (self.run)(&mut jobs);
        let mut invalid = Vec::new();
        for (mut job, places) in jobs.into_iter().zip(places.chunks(size)) {
            job.run();
            invalid.extend(job.invalid.into_iter().flatten().filter_map(|index| places.get(index)));
        }
        invalid.sort_unstable();
        if invalid.is_empty() { Ok(()) } else { Err(invalid) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Digest, SecretKey};

    #[test]
    fn r20_workers_change_no_result() {
        let claim = |index: u8| {
            let (key, digest) = (SecretKey::from_seed(&[index % 5; 32]), Digest::of("test", &[&[index]]));
            SignedDigest { key: key.public(), digest, signature: key.sign(&digest) }
        };
        let mut claims: Vec<_> = (0..200).map(claim).collect();
        let diligent = Workers { count: 3, run: |jobs: &mut [Job<'_>]| jobs.iter_mut().for_each(Job::run) };
        let idle = Workers { count: 3, run: |jobs: &mut [Job<'_>]| assert_eq!(jobs.len(), 3) };
        assert_eq!(diligent.verify_all(&claims), Ok(()));
        [0, 67, 68, 199].into_iter().for_each(|index| claims[index].digest = Digest::ZERO);
        assert_eq!([diligent.verify_all(&claims), idle.verify_all(&claims)], [0, 1].map(|_| Err(vec![0, 67, 68, 199])));
    }
}
