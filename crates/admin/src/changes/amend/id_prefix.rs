//! Hexadecimal ids as people type them: in either case, in groups, or shortened.

use crate::changes::error::Error;
use pbft_crypto::PublicKey;
use pbft_message::ClientId;
use std::fmt::Display;
use std::str::FromStr;

/// Fewest digits of a signing key. With fewer, a typing mistake could select another member.
pub const MIN_KEY_DIGITS: usize = 8;
const KEY_DIGITS: usize = 64;

/// Returns the item whose id starts with `prefix`, or `None` if there is none. Fails if different ids do.
pub fn find_by_prefix<T, I: Display>(
    items: impl IntoIterator<Item = T>,
    id: impl Fn(&T) -> I,
    prefix: &str,
) -> Result<Option<T>, Error> {
    let digits = normalise(prefix);
    let mut matching = items.into_iter().map(|item| (id(&item).to_string(), item)).filter(|(id, _)| id.starts_with(&digits));
    let Some((first, item)) = matching.next() else { return Ok(None) };
    let other = matching.find(|(id, _)| *id != first);
    match other {
        None => Ok(Some(item)),
        Some((second, _)) => Err(Error::AmbiguousId { digits: digits.clone(), first, second }),
    }
}

fn normalise(text: &str) -> String {
    let text = text.split_whitespace().collect::<String>().to_ascii_lowercase();
    text.strip_prefix("0x").unwrap_or(&text).to_owned()
}

/// A client as people name it by its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientArgument {
    /// Its whole signing key.
    Key(ClientId),
    /// The first digits of its signing key.
    Prefix(String),
}

impl FromStr for ClientArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let digits = normalise(text);
        if !(MIN_KEY_DIGITS..=KEY_DIGITS).contains(&digits.len()) || !digits.chars().all(|char| char.is_ascii_hexdigit()) {
            return Err(format!("expected a signing key: {KEY_DIGITS} hexadecimal digits, or at least the first {MIN_KEY_DIGITS}"));
        }
        if digits.len() < KEY_DIGITS {
            return Ok(Self::Prefix(digits));
        }
        PublicKey::from_str(&digits).map(|key| Self::Key(ClientId(key))).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pbft_crypto::SecretKey;
    use pbft_os::CodedError;

    #[test]
    fn a_prefix_must_select_one_id() {
        let find = |prefix| find_by_prefix(["3f9a01", "3f9b02", "3f9a01"], |id| *id, prefix).map_err(|error| error.codes().1);
        assert_eq!(["3F9A", "0x3f9b", "3f9a 01"].map(find), [Ok(Some("3f9a01")), Ok(Some("3f9b02")), Ok(Some("3f9a01"))]);
        assert_eq!(["3f9", "4"].map(find), [Err("Ambiguous"), Ok(None)]);
    }

    #[test]
    fn a_client_is_named_by_its_key_or_eight_of_its_digits() {
        let key = SecretKey::from_seed(&[1; 32]).public();
        assert_eq!(key.to_string().to_uppercase().parse(), Ok(ClientArgument::Key(ClientId(key))));
        assert_eq!("3F9A 01bc".parse(), Ok(ClientArgument::Prefix("3f9a01bc".to_owned())));
        for text in ["3f9a01b", "3f9a01bg", &format!("{key}0")] {
            assert!(text.parse::<ClientArgument>().is_err(), "{text}");
        }
    }
}
