//! Divides, rounds and prints the figures of a report.

use serde::Serialize;
use std::time::Duration;

/// The rounded quotient, or `None` if the divisor is zero.
pub fn ratio(one: f64, other: f64) -> Option<f64> {
    (other > 0.0).then(|| rounded(one / other))
}

/// Rounds to three decimals, but keeps three significant digits, so that one fsync in thousands of operations is not shown as 0.
pub fn rounded(value: f64) -> f64 {
    format!("{value:.*}", decimals(value).max(3)).parse().unwrap_or(value)
}

/// The number of decimals that gives three significant digits.
pub fn decimals(value: f64) -> usize {
    if value.is_normal() { (2.0 - value.abs().log10().floor()) as usize } else { 0 }
}

/// Formats a figure with at least three significant digits, or as `-` if it is absent.
pub fn number(value: Option<f64>) -> String {
    value.map_or("-".to_owned(), |value| format!("{value:.*}", decimals(value)))
}

/// The throughput for items of one size.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Speed {
    pub bytes: usize,
    pub per_s: f64,
    pub mb_per_s: f64,
}

impl Speed {
    pub fn new(bytes: usize, count: u64, time: Duration) -> Self {
        let per_s = count as f64 / time.as_secs_f64();
        Self { bytes, per_s: rounded(per_s), mb_per_s: rounded(per_s * bytes as f64 / 1e6) }
    }
}
