//! Sizes in bytes: a number, or text with a unit such as `64MiB` or `1.5 GB`.

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;

const EXPECTED: &str = "a number of bytes, or a size with a unit such as \"64MiB\"";

/// Parses a size. KiB, MiB and GiB are powers of 1024; kB, MB and GB are powers of 1000.
pub fn parse<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let text = text.trim();
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = text.strip_prefix(number).unwrap_or_default();
    let number = number.trim_end();
    let invalid = || format!("{text:?} is not a size: expected {EXPECTED}");
    let bytes = parse_size::parse_size(text).map_err(|_| invalid())?;
    match unit.to_ascii_uppercase().as_str() {
        "" | "B" if number.contains('.') => Err(invalid()),
        prefix @ ("K" | "M" | "G" | "T") => {
            Err(format!("{text:?} is ambiguous: write \"{number}{prefix}iB\" or \"{number}{prefix}B\""))
        }
        bytes if matches!(unit, "Kb" | "Mb" | "Gb") => Err(format!("{text:?} may mean bits: for bytes, write \"{number}{bytes}\"")),
        _ => narrow(bytes),
    }
}

/// Parses bytes per second: a size, optionally followed by `/s`, or a rate in bits such as `100Mbit` or `100 Mbps`.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    let size = text.trim().trim_end_matches("/s");
    let Some(bits) = size.strip_suffix("bit").or_else(|| size.strip_suffix("bps")) else { return parse(size) };
    let bits: u64 = parse(&format!("{bits}B")).map_err(|_| format!("{text:?} is not a rate such as \"100Mbit\" or \"2MiB/s\""))?;
    Ok(bits / 8)
}

/// Formats a size in the largest binary unit that divides it.
pub fn display(bytes: u64) -> String {
    let whole =
        |(shift, unit): (u32, &str)| (bytes > 0 && bytes.trailing_zeros() >= shift).then(|| format!("{} {unit}", bytes >> shift));
    [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find_map(whole).unwrap_or_else(|| format!("{bytes} bytes"))
}

/// Deserialises a size, for `#[serde(deserialize_with)]`. Binary formats hold the plain number.
pub fn deserialize<'de, D: Deserializer<'de>, T: TryFrom<u64> + Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    if !deserializer.is_human_readable() {
        return T::deserialize(deserializer);
    }
    narrow(deserializer.deserialize_any(SizeVisitor { parse })?).map_err(D::Error::custom)
}

/// Deserialises bytes per second from a text format: a number, or text as for [`parse_rate`].
pub fn deserialize_rate<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    deserializer.deserialize_any(SizeVisitor { parse: parse_rate })
}

fn narrow<T: TryFrom<u64>>(bytes: u64) -> Result<T, String> {
    T::try_from(bytes).map_err(|_| format!("{bytes} bytes is too large"))
}

struct SizeVisitor {
    parse: fn(&str) -> Result<u64, String>,
}

impl Visitor<'_> for SizeVisitor {
    type Value = u64;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(EXPECTED)
    }

    fn visit_u64<E: Error>(self, bytes: u64) -> Result<u64, E> {
        Ok(bytes)
    }

    fn visit_i64<E: Error>(self, bytes: i64) -> Result<u64, E> {
        u64::try_from(bytes).map_err(|_| E::invalid_value(Unexpected::Signed(bytes), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        (self.parse)(text).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_binary_or_decimal() {
        for (text, bytes) in [("100", 100), ("64MiB", 64 << 20), ("64 mib", 64 << 20), ("64Mi", 64 << 20), ("1.5 kB", 1500)] {
            assert_eq!(parse::<u64>(text), Ok(bytes), "{text}");
        }
        assert_eq!([0, 1500, 3 << 10, 64 << 20].map(display), ["0 bytes", "1500 bytes", "3 KiB", "64 MiB"]);
    }

    #[test]
    fn a_rate_is_in_bytes_or_bits() {
        for text in ["1000000", "1MB", "1 MB/s", "8Mbit", "8mbit/s", "8 Mbps", "8000kbit"] {
            assert_eq!(parse_rate(text), Ok(1_000_000), "{text}");
        }
        assert!(["8Mb/s", "8M", "bit", "fast"].iter().all(|text| parse_rate(text).is_err()));
    }

    #[test]
    fn an_ambiguous_size_is_refused() {
        assert_eq!(parse::<u64>("64m"), Err("\"64m\" is ambiguous: write \"64MiB\" or \"64MB\"".to_owned()));
        assert_eq!(parse::<u64>("8 Mb"), Err("\"8 Mb\" may mean bits: for bytes, write \"8MB\"".to_owned()));
        for text in ["", "MiB", "-1", "1.024", "1,5 MiB", "8Mbit", "64MiB/s", "99999999999 GiB"] {
            assert!(parse::<u64>(text).is_err(), "{text}");
        }
    }
}
