//! Durations such as `500ms` or `2m`, for command lines and `#[serde(with)]`.

use humantime_serde::re::humantime::{format_duration, format_rfc3339_seconds, parse_duration, parse_rfc3339};
use serde::Deserializer;
use serde::de::{Error, Visitor};
use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

pub use humantime_serde::serialize;

const EXPECTED: &str = "a duration such as \"500ms\", \"10s\" or \"2m\"";

/// Parses a duration on a command line. The unit `M` is refused, because it means months.
pub fn parse(text: &str) -> Result<Duration, String> {
    let duration = parse_any_unit(text)?;
    if text.contains('M') {
        return Err(format!("M means months: for minutes, write {}", text.replace('M', "m")));
    }
    Ok(duration)
}

/// Parses a non-zero duration such as `300ms` or `10m`.
pub fn parse_time(text: &str) -> Result<Duration, String> {
    let time = parse(text)?;
    if time.is_zero() { Err("it must be longer than 0".to_owned()) } else { Ok(time) }
}

/// Formats a duration in the form that [`parse`] accepts.
pub fn display(duration: Duration) -> String {
    format_duration(duration).to_string()
}

/// Parses a time such as `2027-02-01T12:00:00Z` into microseconds since 1970.
pub fn parse_instant(text: &str) -> Option<u64> {
    parse_rfc3339(text).ok()?.duration_since(UNIX_EPOCH).ok()?.as_micros().try_into().ok()
}

/// Formats microseconds since 1970 to the second, in the form that [`parse_instant`] accepts. A time after the year 9999 stays a number.
pub fn display_instant(micros: u64) -> String {
    const YEAR_10000: u64 = 253_402_300_800_000_000;
    let time = UNIX_EPOCH.checked_add(Duration::from_micros(micros)).filter(|_| micros < YEAR_10000);
    time.map_or_else(|| micros.to_string(), |time| format_rfc3339_seconds(time).to_string())
}

/// Deserialises a duration. Months are accepted, so that existing files keep loading; `pbftd` warns of them.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    deserializer.deserialize_str(DurationVisitor)
}

fn parse_any_unit(text: &str) -> Result<Duration, String> {
    parse_duration(text).map_err(|_| match text.trim().parse::<f64>() {
        Ok(number) if number.is_finite() && number >= 0.0 => no_unit(number),
        _ => format!("{text:?} is not {EXPECTED}"),
    })
}

fn no_unit(number: impl fmt::Display) -> String {
    format!("{number} has no unit: write \"{number}ms\" or \"{number}s\"")
}

struct DurationVisitor;

impl Visitor<'_> for DurationVisitor {
    type Value = Duration;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(EXPECTED)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Duration, E> {
        Err(E::custom(no_unit(number.unsigned_abs())))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        parse_any_unit(text).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_needs_a_clear_unit() {
        assert_eq!(parse("1m 30s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse("30"), Err("30 has no unit: write \"30ms\" or \"30s\"".to_owned()));
        assert_eq!(parse("5M"), Err("M means months: for minutes, write 5m".to_owned()));
        assert_eq!(parse("soon"), Err(format!("\"soon\" is not {EXPECTED}")));
    }

    #[test]
    fn durations_need_a_unit_and_must_not_be_zero() {
        assert_eq!(parse_time("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_time("2m"), Ok(Duration::from_secs(120)));
        assert!(parse_time("0s").is_err() && parse_time("10").is_err() && parse_time("").is_err());
    }
}
