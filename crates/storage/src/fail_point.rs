//! Fail points for crash recovery tests (R15). They exist only in builds with `--cfg pbft_fail_points`.
//!
//! `PBFT_FAIL_POINT="OPERATION SUBJECT VISIT"` aborts the process after an operation. With a trailing `error`, the operation
//! fails with an I/O error instead. `SUBJECT` is matched as a prefix, and `VISIT` selects the nth match, counting from 1.

/// Aborts the process if `PBFT_FAIL_POINT` selects this operation. Call it after the operation.
#[cfg(pbft_fail_points)]
pub fn fail_point(operation: &str, subject: &str) {
    if trigger::fires(operation, subject, false) {
        std::process::abort();
    }
}

/// Returns an I/O error if `PBFT_FAIL_POINT` selects this operation. The caller must then skip the operation.
#[cfg(pbft_fail_points)]
pub fn injected_error(operation: &str, subject: &str) -> std::io::Result<()> {
    const EIO: i32 = 5;
    if trigger::fires(operation, subject, true) { Err(std::io::Error::from_raw_os_error(EIO)) } else { Ok(()) }
}

/// Does nothing in a build without `--cfg pbft_fail_points`.
#[cfg(not(pbft_fail_points))]
pub const fn fail_point(_operation: &str, _subject: &str) {}

/// Always succeeds in a build without `--cfg pbft_fail_points`.
#[cfg(not(pbft_fail_points))]
pub const fn injected_error(_operation: &str, _subject: &str) -> std::io::Result<()> {
    Ok(())
}

#[cfg(pbft_fail_points)]
mod trigger {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    struct Trigger {
        operation: String,
        subject: String,
        visit: u64,
        is_error: bool,
    }

    pub fn fires(operation: &str, subject: &str, is_error: bool) -> bool {
        static TRIGGER: OnceLock<Option<Trigger>> = OnceLock::new();
        static VISITS: AtomicU64 = AtomicU64::new(0);
        let Some(trigger) = TRIGGER.get_or_init(from_env) else { return false };
        let matches = trigger.is_error == is_error && trigger.operation == operation && subject.starts_with(&trigger.subject);
        matches && VISITS.fetch_add(1, Ordering::Relaxed).saturating_add(1) == trigger.visit
    }

    fn from_env() -> Option<Trigger> {
        let text = std::env::var("PBFT_FAIL_POINT").ok()?;
        let mut words = text.split_whitespace().map(str::to_owned);
        let (operation, subject, visit) = (words.next()?, words.next()?, words.next()?.parse().ok()?);
        Some(Trigger { operation, subject, visit, is_error: words.next().as_deref() == Some("error") })
    }
}
