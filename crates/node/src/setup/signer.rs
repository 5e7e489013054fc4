//! A signing key that an SSH agent holds, usually in an HSM. The key file then has only the public half.
//!
//! The signer is inside the `SecretKey`, so the code that signs is the same for every key. A failed signer ends the process: the
//! journal makes a crash safe at every step, so no rule needs a path for a missing signature.

use crate::setup::signer_times::signer_times;
use pbft_crypto::{Digest, PublicKey, SecretKey};
use pbft_os::agent::{Agent, parse_public_key};
use pbft_os::{ExitCode, KeyFileError, NonBlockingLog, read_bytes, read_secret_key};
use pbft_text::{Limit, decode_text, escape};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// A signer that takes longer counts as hung.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The signatures with which a signer is timed. Their median ignores a pause of the machine.
const SAMPLES: usize = 15;

/// Reads a replica's signing key. This does not contact the agent.
pub fn read_signing_key(path: &Path) -> Result<SecretKey, KeyFileError> {
    // The file may hold a secret key.
    let bytes = Zeroizing::new(read_bytes(path, Limit::KEY).unwrap_or_default());
    let text = Zeroizing::new(decode_text(&bytes).unwrap_or_default());
    if !text.trim_start().starts_with("ssh-") {
        return read_secret_key(path);
    }
    let malformed = "expected one line with an Ed25519 public key, as ssh-add -L prints it";
    let public = parse_public_key(&text).ok_or_else(|| unusable(path, malformed))?;
    let agent = Agent::from_environment(TIMEOUT);
    let sign = move |digest: &Digest| {
        let began = Instant::now();
        let signature = agent.sign(public, digest).unwrap_or_else(|problem| stop(public, &problem));
        signer_times().record(began, Instant::now());
        signature
    };
    SecretKey::external(public, sign).map_err(|error| unusable(path, &error.to_string()))
}

/// Ends the process like a crash, from which the journal recovers. The core cannot continue without the signature that it asked for.
fn stop(key: PublicKey, problem: &str) -> ! {
    let log = NonBlockingLog::begin();
    log_failure(key, problem);
    drop(log);
    std::process::exit(ExitCode::Io as i32)
}

fn log_failure(key: PublicKey, problem: &str) {
    tracing::error!(event = "signer_failed", signing_key = %key, "the replica stops because its signer failed: {}", escape(problem));
}

/// Fails if the key is external and cannot sign.
pub(crate) fn require_signer(key: &SecretKey) -> Result<(), String> {
    if !key.is_external() {
        return Ok(());
    }
    try_signer(key.public()).inspect_err(|problem| log_failure(key.public(), problem))
}

/// Checks that the agent holds a key, and that it signs as RFC 8032 says.
pub fn try_signer(key: PublicKey) -> Result<(), String> {
    try_signer_within(key, TIMEOUT)
}

/// Like [`try_signer`], with another `timeout` for each answer of the agent.
pub(crate) fn try_signer_within(key: PublicKey, timeout: Duration) -> Result<(), String> {
    let agent = Agent::from_environment(timeout);
    agent.check_has_key(key)?;
    // A restarted replica signs some messages again, and they must have the same bytes.
    if agent.sign(key, &probe())? != agent.sign(key, &probe())? {
        return Err("the signer gives two signatures for one message: it must sign deterministically, as RFC 8032 says".to_owned());
    }
    Ok(())
}

/// Refuses a signer that cannot sign the `log_window` headers of a new view in half of the `timeout`.
pub(crate) fn check_signer(key: &SecretKey, log_window: u64, timeout: Duration) -> Result<(), String> {
    if !key.is_external() {
        return Ok(());
    }
    try_signer(key.public())?;
    let median = median_time(key.public())?;
    let needed = median.saturating_mul(u32::try_from(log_window).unwrap_or(u32::MAX));
    if !is_quick_enough(needed, timeout) {
        return Err(format!(
            "the signer is too slow for a view change: one signature takes {median:.1?}, so the {log_window} of a new primary take \
             {needed:.1?}, which is more than half of the timeout of {timeout:?}. Use a faster signer, or raise timing.base_timeout \
             at every replica"
        ));
    }
    Ok(())
}

/// Whether a new primary, whose signatures take the time `needed`, has enough of the `timeout` left.
pub(crate) fn is_quick_enough(needed: Duration, timeout: Duration) -> bool {
    needed.saturating_mul(2) <= timeout
}

fn median_time(key: PublicKey) -> Result<Duration, String> {
    let agent = Agent::from_environment(TIMEOUT);
    let mut times = Vec::new();
    for _ in 0..SAMPLES {
        let began = Instant::now();
        agent.sign(key, &probe())?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok(times.get(SAMPLES / 2).copied().unwrap_or_default())
}

/// A digest that no message has.
fn probe() -> Digest {
    Digest::of("pbft signer test", &[])
}

fn unusable(path: &Path, problem: &str) -> KeyFileError {
    KeyFileError::Io { path: path.to_owned(), source: io::Error::other(problem.to_owned()) }
}
