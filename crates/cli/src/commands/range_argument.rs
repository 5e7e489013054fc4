//! The one-word form of a range of keys, as `pbft account` and `pbft secret` take it.

use pbft_os::ExitCode;
use pbft_os::command::failure::Failure;
use pbft_services::kv::{Interval, KeyRange, RangeEnd};

/// The range that a command is about.
#[derive(clap::Args)]
pub struct RangeArgument {
    /// PREFIX/ with its final slash, =KEY for one key, START..END without END, or .. for all keys.
    range: String,
    /// Take RANGE as a prefix, whatever it ends with.
    #[arg(long)]
    prefix: bool,
}

impl RangeArgument {
    pub fn keys(&self) -> Result<Interval, Failure> {
        parse_range(&self.range, self.prefix)
    }
}

/// A plain name is refused unless `is_prefix`. As a prefix it would silently reach other keys, and as a key it would silently protect
/// or revoke too few.
pub fn parse_range(text: &str, is_prefix: bool) -> Result<Interval, Failure> {
    let keys = select(text, is_prefix).map(|keys| Interval::from(&keys));
    let keys = keys.and_then(|keys| if keys.is_empty() { Err("holds no key: its end must be above its start") } else { Ok(keys) });
    keys.map_err(|problem| Failure::new(ExitCode::Usage, "Usage", format!("the range {text:?} {problem}")))
}

fn select(text: &str, is_prefix: bool) -> Result<KeyRange, &'static str> {
    match (text.strip_prefix('='), text.split_once("..")) {
        // An unset variable in a script must not select everything.
        _ if text.is_empty() => Err("is empty: write a prefix, or .. for all keys"),
        (Some(_), _) | (_, Some(_)) if is_prefix => Err("has the form =KEY or START..END, which contradicts --prefix"),
        (Some(key), _) => Ok(KeyRange::key(key)),
        (None, Some((start, ""))) => Ok(KeyRange { end: RangeEnd::Last, ..KeyRange::key(start) }),
        (None, Some((start, end))) => Ok(KeyRange { end: RangeEnd::before(end), ..KeyRange::key(start) }),
        _ if text.ends_with('*') => Err("is a pattern, but a range is a prefix: leave out the *"),
        // A guard or seal on "a/,b/" would protect neither range.
        _ if text.contains(',') => {
            Err("has a comma: give each range separately. If the comma is part of the keys, write START..END")
        }
        _ if is_prefix || text.ends_with('/') => Ok(KeyRange::prefix(text)),
        _ => Err(
            "could be a key or a prefix: write =KEY for one key, PREFIX/ for the keys below it, or add --prefix for all keys that begin with it",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meaning(text: &str, is_prefix: bool) -> Option<String> {
        parse_range(text, is_prefix).ok().map(|keys| keys.to_string())
    }

    #[test]
    fn a_range_is_a_prefix_a_key_or_two_ends_and_is_never_empty() {
        for (text, expected) in [
            ("a/", r#"the keys that begin with "a/""#),
            ("=a..b", r#"the key "a..b""#),
            ("a..d", r#"the keys from "a" to before "d""#),
            ("a..", r#"the keys from "a" on"#),
            ("..", "all keys"),
            ("a,b..a,c", r#"the keys that begin with "a,b""#),
        ] {
            assert_eq!(meaning(text, false).as_deref(), Some(expected));
        }
        assert_eq!(["", "=", "a..a", "b..a", "a/*", "a/,b/"].map(|text| meaning(text, false)), [const { None }; 6]);
    }

    #[test]
    fn a_name_without_a_final_slash_is_a_prefix_only_with_the_option() {
        assert_eq!(meaning("user/4", false), None);
        assert_eq!(meaning("user/4", true).as_deref(), Some(r#"the keys that begin with "user/4""#));
        assert_eq!(meaning("user/", true), meaning("user/", false));
        assert_eq!(["", "=a", "a..d", "a*"].map(|text| meaning(text, true)), [const { None }; 4]);
    }
}
