//! The steps with which a cluster gets the protection that copied keys had, as commands for a shell.

use pbft_services::kv::{Guard, Interval, KeyRange, SealedRange, SecretId};

pub const ENABLE_LOGINS: &str = "run `etcdctl user add root`, `etcdctl user grant-role root root` and `etcdctl auth enable` at a \
                                 gateway of each account that may use the keys";
pub const CLOSE_DEFAULT: &str = "give this client an account with `pbft account create`, and have an operator run \
                                 `pbft account revoke default --all --post`";

pub fn guard(guard: &Guard, is_append_only: bool) -> String {
    let append = if is_append_only { " --append" } else { "" };
    let accounts = quote(guard.accounts.join(",").as_bytes());
    operate(&format!("guard {}{append} --threshold {} --of {accounts}", range(&guard.keys), reachable_threshold(guard)))
}

/// A guard keeps its threshold when accounts are expelled from it, but a new one needs an account for each approval.
pub fn reachable_threshold(guard: &Guard) -> u32 {
    guard.threshold.min(guard.accounts.len() as u32)
}

pub fn seal(SealedRange { keys, secret, contact }: &SealedRange) -> String {
    operate(&format!("seal {} --secret {secret} --contact {}", range(keys), quote(contact.as_bytes())))
}

/// For a sealed value whose source does not say which range it belongs to.
pub fn seal_around(key: &[u8], secret: SecretId) -> String {
    let step = operate(&format!("seal RANGE --secret {secret} --contact NAME"));
    format!("{step} for the range of \"{}\", whose value is sealed", key.escape_ascii())
}

fn operate(arguments: &str) -> String {
    format!("have an operator run `pbft account {arguments} --post`")
}

/// A range as `pbft account` takes it.
fn range(keys: &Interval) -> String {
    let start = &*keys.start;
    let looks_like_prefix =
        start.ends_with(b"/") && !start.starts_with(b"=") && !start.contains(&b',') && !start.windows(2).any(|pair| pair == b"..");
    quote(&match &keys.end {
        None if *keys == Interval::prefix("") => b"..".to_vec(),
        _ if *keys == Interval::from(&KeyRange::key(start)) => [b"=", start].concat(),
        _ if *keys == Interval::prefix(start) && looks_like_prefix => start.to_vec(),
        end => [start, b"..", end.as_deref().unwrap_or_default()].concat(),
    })
}

/// One word for a shell. Its bytes may come from a file that someone else has written.
fn quote(word: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/.,_-@=:".contains(byte);
    let escaped = word.escape_ascii().to_string();
    if word.iter().all(is_plain) { escaped } else { format!("$'{}'", escaped.replace('`', "\\x60")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_one_word_that_a_shell_does_not_interpret() {
        let between = |start: &[u8], end: Option<&[u8]>| Interval { start: start.into(), end: end.map(Into::into) };
        for (keys, word) in [
            (Interval::prefix(""), ".."),
            (Interval::prefix("rules/"), "rules/"),
            (Interval::from(&KeyRange::key("fee")), "=fee"),
            (between(b"a", Some(b"d")), "a..d"),
            (between(b"a", None), "a.."),
            (Interval::prefix("user/4"), "user/4..user/5"),
            (Interval::prefix("a*"), "$'a*..a+'"),
            (Interval::prefix("it's `$(x)`\n/"), r"$'it\'s \x60$(x)\x60\n/'"),
        ] {
            assert_eq!(range(&keys), word);
        }
    }
}
