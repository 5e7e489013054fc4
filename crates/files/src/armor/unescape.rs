//! Undoes the escapes that mail adds to a text: quoted-printable, and HTML's character references and tags.

use std::borrow::Cow;

/// The longest character reference that is recognised, such as `&#x0002B;`.
const MAX_REFERENCE_BYTES: usize = 10;

/// Decodes quoted-printable, and then character references. A block has no `=` or `&` of its own, so this cannot damage one.
pub fn unescape(text: &str) -> Cow<'_, str> {
    replace_escapes(replace_escapes(text.into(), '=', quoted_printable), '&', character_reference)
}

/// Replaces HTML tags with line breaks. In prose, a `<` can be taken for a tag, so markers must be found first.
pub fn without_tags(text: &str) -> Cow<'_, str> {
    replace_escapes(text.into(), '<', |rest| {
        let (tag, after) = rest.split_once('>')?;
        tag.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/').then_some((Some('\n'), after))
    })
}

/// The character that an escape stands for, if any, and the text after it.
type Decoded<'a> = Option<(Option<char>, &'a str)>;

/// `decode` gets the text from each `mark` to the next. A mark that starts no escape stays.
fn replace_escapes<'a>(text: Cow<'a, str>, mark: char, decode: fn(&str) -> Decoded<'_>) -> Cow<'a, str> {
    // The text may have hundreds of megabytes, so it is copied only if necessary, into a buffer that never grows.
    if !text.contains(mark) {
        return text;
    }
    let (mut parts, mut plain) = (text.split(mark), String::with_capacity(text.len()));
    plain.push_str(parts.next().unwrap_or_default());
    for part in parts {
        let (character, rest) = decode(part).unwrap_or((Some(mark), part));
        plain.extend(character);
        plain.push_str(rest);
    }
    plain.into()
}

fn quoted_printable(text: &str) -> Decoded<'_> {
    if let Some(next_line) = text.strip_prefix("\r\n").or_else(|| text.strip_prefix('\n')) {
        return Some((None, next_line));
    }
    let (digits, rest) = text.split_at_checked(2)?;
    Some((Some(ascii_or_space(u32::from_str_radix(digits, 16).ok()?)), rest))
}

fn character_reference(text: &str) -> Decoded<'_> {
    let (name, rest) = text.split_once(';').filter(|(name, _)| name.len() <= MAX_REFERENCE_BYTES)?;
    let character = match name.strip_prefix('#') {
        Some(number) => match number.strip_prefix(['x', 'X']) {
            Some(digits) => ascii_or_space(u32::from_str_radix(digits, 16).ok()?),
            None => ascii_or_space(number.parse().ok()?),
        },
        None if name == "gt" => '>',
        None if name == "plus" => '+',
        None if name == "sol" => '/',
        None => name.bytes().all(|byte| byte.is_ascii_alphabetic()).then_some(' ')?,
    };
    Some((Some(character), rest))
}

/// Non-ASCII characters are never part of a block.
fn ascii_or_space(code: u32) -> char {
    char::from_u32(code).filter(char::is_ascii).unwrap_or(' ')
}
