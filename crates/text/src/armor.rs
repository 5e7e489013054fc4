//! Binary data as text that can be pasted and quoted: base64 between a BEGIN and an END line.

use crate::ReadError;
use crate::decode::line_number;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

/// Bytes per line. The 64 characters leave room for quoting, and without padding a mail's transfer encoding changes nothing.
const LINE_BYTES: usize = 48;

/// One block with the given label, such as `PBFT RECEIPT`.
pub fn encode(label: &str, bytes: &[u8]) -> String {
    let lines: String = bytes.chunks(LINE_BYTES).map(|line| BASE64.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// The contents of all blocks with this label. As `docs/reference/receipt-format.md` specifies, text around the blocks is ignored,
/// and so is any character within one that is not base64.
pub fn decode(label: &str, text: &str) -> Result<Vec<Vec<u8>>, ReadError> {
    let begin = format!("-----BEGIN {label}-----");
    let end = format!("-----END {label}-----");
    let invalid = |position, problem: &str| {
        let line = line_number(text.as_bytes(), position);
        ReadError::Invalid(format!("line {line}: {problem}: copy all lines from BEGIN to END again, or ask for an attachment"))
    };
    let mut ends = text.match_indices(&end).map(|(position, _)| position);
    let mut begins = text.match_indices(&begin).map(|(position, _)| position).peekable();
    let mut blocks = Vec::new();
    while let Some(start) = begins.next() {
        let stop = ends.next().filter(|stop| begins.peek().is_none_or(|next| stop < next));
        let stop = stop.ok_or_else(|| invalid(start, &format!("the block has no line {end}")))?;
        let body = text.get(start.saturating_add(begin.len())..stop);
        let body = body.ok_or_else(|| invalid(stop, &format!("the block has no line {begin}")))?;
        let digits: String = body.matches(is_base64).collect();
        blocks.push(BASE64.decode(digits).map_err(|_| invalid(start, "characters of the block were lost or changed"))?);
    }
    match ends.next() {
        Some(stop) => Err(invalid(stop, &format!("the block has no line {begin}"))),
        None => Ok(blocks),
    }
}

const fn is_base64(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '+' | '/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_can_be_pasted_and_quoted() {
        let bytes: Vec<u8> = (0..=255).collect();
        let text = encode("X", &bytes);
        assert!(text.lines().all(|line| line.len() <= 64) && !text.contains('='));
        for changed in [
            format!("Hello,\n\n{text}\nRegards"),
            text.replace('\n', "\r\n> > "),
            text.replace('\n', "\u{a0} \u{200b}"),
            text.trim_end().to_owned(),
        ] {
            assert_eq!(decode("X", &changed).unwrap(), [bytes.as_slice()], "{changed}");
        }
        assert_eq!(decode("X", &(encode("X", b"a") + &encode("Y", b"b") + &encode("X", b"c"))).unwrap(), [b"a", b"c"]);
    }

    #[test]
    fn an_incomplete_block_is_refused_with_its_line() {
        for (lines, problem) in [
            ("< YQ", "line 1: the block has no line -----END X-----"),
            ("YQ >", "line 2: the block has no line -----BEGIN X-----"),
            ("YQ > < YQ >", "line 2: the block has no line -----BEGIN X-----"),
            ("< YQ < YQ >", "line 1: the block has no line -----END X-----"),
            ("< YQ > < YQ", "line 4: the block has no line -----END X-----"),
            ("< YQ > YQ >", "line 5: the block has no line -----BEGIN X-----"),
            ("< YQ > < Y >", "line 4: characters of the block were lost or changed"),
        ] {
            let text = lines.replace(' ', "\n").replace('<', "-----BEGIN X-----").replace('>', "-----END X-----");
            let message = decode("X", &text).unwrap_err().to_string();
            assert!(message.starts_with(problem), "{lines}: {message}");
        }
    }
}
