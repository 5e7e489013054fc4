//! Decodes text as editors and shells save it.

use crate::ReadError;

/// Decodes UTF-8 or UTF-16, with or without a byte order mark. Lines in the result end with LF or CRLF.
pub fn decode_text(bytes: &[u8]) -> Result<String, ReadError> {
    let mut text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(invalid("it is encoded as UTF-32")),
        // Without a mark, rely on our formats starting with ASCII.
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => decode_utf16(bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => decode_utf16(bytes, u16::from_be_bytes)?,
        _ => decode_utf8(bytes)?,
    };
    if text.contains('\0') {
        return Err(not_text());
    }
    let marks = text.find(|char| char != '\u{feff}').unwrap_or(text.len());
    text.drain(..marks);
    Ok(if text.contains('\r') && !text.contains('\n') { text.replace('\r', "\n") } else { text })
}

/// Like [`decode_text`], for a file of which only the ASCII matters, such as a mail that quotes a receipt. In an 8-bit encoding such
/// as Latin-1, all other bytes become spaces.
pub fn decode_text_lossy(bytes: &[u8]) -> Result<String, ReadError> {
    let ascii = |byte: &u8| if byte.is_ascii() { char::from(*byte) } else { ' ' };
    decode_text(bytes).or_else(|error| if bytes.contains(&0) { Err(error) } else { Ok(bytes.iter().map(ascii).collect()) })
}

fn decode_utf8(bytes: &[u8]) -> Result<String, ReadError> {
    if bytes.contains(&0) {
        return Err(not_text());
    }
    str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let line = bytes.iter().take(error.valid_up_to()).filter(|byte| **byte == b'\n').count().saturating_add(1);
        invalid(&format!("line {line} is not UTF-8, perhaps Windows-1252 or Latin-1"))
    })
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, ReadError> {
    let (pairs, rest) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok().filter(|_| rest.is_empty()).ok_or_else(|| invalid("it starts as UTF-16, but is truncated or mixes encodings"))
}

fn not_text() -> ReadError {
    ReadError::Invalid("it contains zero bytes, so it is not a text file, or it mixes UTF-8 and UTF-16".to_owned())
}

fn invalid(cause: &str) -> ReadError {
    ReadError::Invalid(format!("{cause}: save it as UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_encodings_give_the_same_text() {
        let text = "name = \"Zürich 🦀\"\r\n";
        for marked in [text.to_owned(), format!("\u{feff}{text}")] {
            let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            for bytes in [marked.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                assert_eq!(decode_text(&bytes).unwrap(), text, "{bytes:?}");
            }
        }
        assert_eq!(decode_text(b"a\rb\r").unwrap(), "a\nb\n");
        assert_eq!(decode_text(b"").unwrap(), "");
    }

    #[test]
    fn millions_of_leading_marks_are_removed() {
        let marks = "\u{feff}".repeat(4 << 20);
        assert_eq!(decode_text(marks.as_bytes()).unwrap(), "");
        assert_eq!(decode_text(format!("{marks}a\u{feff}").as_bytes()).unwrap(), "a\u{feff}");
    }

    #[test]
    fn lossy_decoding_accepts_latin_1_but_no_mixed_encodings() {
        assert_eq!(decode_text_lossy(b"Z\xfcrich").unwrap(), "Z rich");
        assert!(decode_text_lossy(b"a = 1\nb\0=\0").unwrap_err().to_string().contains("mixes UTF-8 and UTF-16"));
    }

    #[test]
    fn other_encodings_are_named() {
        for (bytes, cause) in [
            (&b"a\n# Z\xfcrich"[..], "line 2 is not UTF-8"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\xff\xfea\0b", "truncated"),
            (b"a = 1\nb\0=\0", "mixes UTF-8 and UTF-16"),
            (b"\x7fELF\x02\0\0\xff", "not a text file"),
        ] {
            let message = decode_text(bytes).unwrap_err().to_string();
            assert!(message.contains(cause), "{message}");
        }
    }
}
