//! Binary data as text that survives mail and copy-paste: base64 between a BEGIN and an END line.

mod unescape;

use crate::ReadError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use unescape::{unescape, without_tags};

/// Bytes per line. The 64 characters leave room for quoting, and without padding a mail's transfer encoding changes nothing.
const LINE_BYTES: usize = 48;

/// One block with the given label, such as `PBFT RECEIPT`.
pub fn encode(label: &str, bytes: &[u8]) -> String {
    let lines: String = bytes.chunks(LINE_BYTES).map(|line| BASE64.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// The contents of all blocks with this label. Text around them is ignored. So are quoting, the escapes of mail and HTML, and any
/// other character that is not base64.
pub fn decode(label: &str, text: &str) -> Result<Vec<Vec<u8>>, ReadError> {
    let (begin, end, text) = (format!("BEGIN {label}"), format!("END {label}"), unescape(text));
    let (mut rest, mut blocks) = (&*text, Vec::new());
    loop {
        let invalid = |problem: String| {
            let place = if blocks.is_empty() { String::new() } else { format!(" in block {}", blocks.len().saturating_add(1)) };
            ReadError::Invalid(format!("{problem}{place}: copy all lines from BEGIN to END again, and delete partial copies"))
        };
        let missing = |marker: &str| invalid(format!("a line -----{marker}----- is missing"));
        let Some((block, after)) = split_at_marker(rest, &end) else {
            return if split_at_marker(rest, &begin).is_some() { Err(missing(&end)) } else { Ok(blocks) };
        };
        let (before, body) = split_at_marker(block, &begin).ok_or_else(|| missing(&begin))?;
        if split_at_marker(body, &begin).is_some() {
            return Err(missing(&end));
        }
        let bytes =
            decode_body(body, &quote_prefix(before)).ok_or_else(|| invalid("characters were lost or changed".to_owned()))?;
        blocks.push(bytes);
        rest = after;
    }
}

/// The text before and after the first marker. Its words may have been wrapped and quoted.
fn split_at_marker<'a>(text: &'a str, marker: &str) -> Option<(&'a str, &'a str)> {
    let (first, others) = marker.split_once(' ')?;
    text.match_indices(first).find_map(|(start, _)| {
        let (before, rest) = text.split_at_checked(start).filter(|(before, _)| !before.ends_with(char::is_alphabetic))?;
        let skip_word = |rest: &'a str, word| rest.trim_start_matches(|other| !is_base64(other)).strip_prefix(word);
        Some((before, others.split(' ').try_fold(rest.strip_prefix(first)?, skip_word)?))
    })
}

/// The quote marks on the BEGIN line. The letters in one such as `JD>` must not be taken for base64.
fn quote_prefix(before: &str) -> String {
    let before = without_tags(before);
    let line = before.rsplit('\n').next().unwrap_or_default();
    line.trim_end_matches(|last| !matches!(last, '>' | '|' | ':')).trim_start().to_owned()
}

fn decode_body(body: &str, quote_prefix: &str) -> Option<Vec<u8>> {
    let body = without_tags(body);
    let mut digits = String::with_capacity(body.len());
    digits.extend(body.split(quote_prefix).flat_map(str::chars).filter(|character| is_base64(*character)));
    drop(body);
    BASE64.decode(digits).ok()
}

const fn is_base64(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '+' | '/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_survives_mail() {
        let bytes: Vec<u8> = (0..=255).collect();
        let text = encode("X", &bytes);
        assert!(text.lines().all(|line| line.len() <= 64) && !text.contains('='));
        for changed in [
            format!("Hello,\n\n{text}\nRegards"),
            text.replace('\n', "\r\n> > "),
            text.replace('\n', "\u{a0} \u{200b}"),
            text.replace("-----", "\u{2014}"),
            text.replace(' ', "\n> "),
            format!("JD> {}", text.replace('\n', "\nJD> ")),
            format!("Note: {text}"),
            format!("Subject: RESEND: X\n{text}"),
            format!("> < {}", text.replace('\n', "\n> < ")),
            format!("<p>Hello</p><div>JD&gt; {}", text.replace('\n', "<br>JD&gt; ")),
            format!("> {}", text.replace('\n', "> ")),
            format!("if a <b & c =\n{text}\n> d; e"),
            // Quoted-printable, with soft line breaks anywhere.
            text.replace('\n', "=20\r\n=3E=C2=A0").replace("EG", "E=\r\nG").replace('+', "=2B"),
            text.replace('\n', "=0D=0A=\n"),
            format!("<p>{}</p>", text.replace('\n', "<br/>\n&gt;&nbsp;").replace('+', "&#43;").replace('8', "&#x38;")),
            text.replace('\n', "</div><div class=3D\"li=\nne\">").replace('+', "&plus;"),
        ] {
            assert_eq!(decode("X", &changed).unwrap(), [bytes.as_slice()], "{changed}");
        }
        assert_eq!(decode("X", &(encode("X", b"a") + &encode("Y", b"b") + &encode("X", b"c"))).unwrap(), [b"a", b"c"]);
    }

    #[test]
    fn an_incomplete_block_is_refused() {
        let problem = |text: &str| decode("X", text).unwrap_err().to_string();
        assert!(problem("BEGIN X YQ").starts_with("a line -----END X----- is missing"));
        assert!(problem("YQ END X").starts_with("a line -----BEGIN X----- is missing"));
        assert!(problem("BEGIN X Y END X").starts_with("characters were lost"));
        assert!(problem("BEGIN X YQ BEGIN X YQ END X").starts_with("a line -----END X----- is missing:"));
        assert!(problem("BEGIN X YQ END X BEGIN X YQ").starts_with("a line -----END X----- is missing in block 2:"));
        assert!(problem("BEGIN X YQ END X BEGIN X Y END X").starts_with("characters were lost or changed in block 2:"));
    }

    #[test]
    fn long_runs_of_marks_are_ignored() {
        for piece in ["=", "&", "<", "BEGIN-", "END ", "JD>"] {
            let text = format!("{0}\n{1}", piece.repeat(1 << 18), encode("X", b"a"));
            assert_eq!(decode("X", &text).unwrap(), [b"a"], "{piece}");
        }
        assert_eq!(decode("X", &"> BEGIN X YQ END X".repeat(1 << 16)).unwrap().len(), 1 << 16);
    }
}
