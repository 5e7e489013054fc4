//! Measures peak memory use, to check that untrusted input cannot cause large allocations.

use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Runs `action` and panics if it allocates more than `bytes` at its peak. The count is process-wide: do not run two at once.
pub(crate) fn within<R>(bytes: usize, action: impl FnOnce() -> R) -> R {
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    let result = action();
    let used = ALLOCATOR.peak_usage().saturating_sub(before);
    assert!(used <= bytes, "{used} bytes were allocated, but the limit is {bytes}");
    result
}
