//! Decodes text files.

use crate::ReadError;

/// Decodes UTF-8, or the UTF-16 that a byte order mark announces. The mark is removed.
pub fn decode_text(bytes: &[u8]) -> Result<String, ReadError> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-16 without a mark can be valid UTF-8, with a zero byte beside each letter.
    let is_mistake = |char| char == '\0' || (is_malformed && char == char::REPLACEMENT_CHARACTER);
    if let Some(position) = text.find(is_mistake) {
        let line = line_number(text.as_bytes(), position);
        return Err(ReadError::Invalid(format!("line {line} is not UTF-8 text: save the file as UTF-8")));
    }
    Ok(text.into_owned())
}

/// The number of the line that holds the byte at `position`, counted from 1.
pub fn line_number(text: &[u8], position: usize) -> usize {
    let line_ends = text.iter().take(position).filter(|byte| **byte == b'\n');
    line_ends.count().saturating_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_removed() {
        let text = "name = \"Zürich 🦀\"\r\n";
        assert_eq!(decode_text(text.as_bytes()).unwrap(), text);
        assert_eq!(decode_text(format!("\u{feff}{text}").as_bytes()).unwrap(), text);
    }

    #[test]
    fn utf_16_with_a_byte_order_mark_gives_the_same_text() {
        let text = "name = \"Zürich 🦀 \u{fffd}\"\r\n";
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect();
            assert_eq!(decode_text(&bytes).unwrap(), text);
        }
    }

    #[test]
    fn other_encodings_and_damaged_text_are_refused_with_their_line() {
        let windows_1252 = &b"a\n# Z\xfcrich"[..];
        let truncated_utf_16 = b"\xff\xfea\0\n\0b";
        let utf_32 = b"\xff\xfe\0\0a\0\0\0";
        for (bytes, line) in [(windows_1252, 2), (truncated_utf_16, 2), (utf_32, 1), (b"a\0=\0", 1), (b"a = 1\n\nb\0=\0", 3)] {
            let expected = format!("line {line} is not UTF-8 text: save the file as UTF-8");
            assert_eq!(decode_text(bytes).unwrap_err().to_string(), expected);
        }
    }
}
