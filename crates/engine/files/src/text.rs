//! Decodes text files.

use crate::ReadError;

/// Decodes UTF-8, with or without a byte order mark.
pub fn decode_text(bytes: &[u8]) -> Result<String, ReadError> {
    let not_text = |position| {
        let line = line_number(bytes, position);
        ReadError::Invalid(format!("line {line} is not UTF-8 text: if the file is UTF-16 or Windows-1252, save it as UTF-8"))
    };
    let text = str::from_utf8(bytes).map_err(|error| not_text(error.valid_up_to()))?;
    // UTF-16 without a mark can be valid UTF-8, with a zero byte beside each letter.
    if let Some(position) = text.find('\0') {
        return Err(not_text(position));
    }
    Ok(text.trim_start_matches('\u{feff}').to_owned())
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
    fn other_encodings_are_refused_with_their_line() {
        for (bytes, line) in [(&b"a\n# Z\xfcrich"[..], 2), (b"\xff\xfea\0", 1), (b"a\0=\0", 1), (b"a = 1\n\nb\0=\0", 3)] {
            let expected = format!("line {line} is not UTF-8 text: if the file is UTF-16 or Windows-1252, save it as UTF-8");
            assert_eq!(decode_text(bytes).unwrap_err().to_string(), expected);
        }
    }
}
