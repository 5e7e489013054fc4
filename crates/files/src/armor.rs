//! Binary data as text that survives mail and copy-paste: base64 between a BEGIN and an END line.

use crate::ReadError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

/// Bytes per line. The 64 characters leave room for quoting, and without padding a mail's transfer encoding changes nothing.
const LINE_BYTES: usize = 48;

/// One block with the given label, such as `PBFT RECEIPT`.
pub fn encode(label: &str, bytes: &[u8]) -> String {
    let lines: String = bytes.chunks(LINE_BYTES).map(|line| BASE64.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

/// The contents of all blocks with this label. Text around them is ignored, and so is any character within them that is not base64.
pub fn decode(label: &str, text: &str) -> Result<Vec<Vec<u8>>, ReadError> {
    let (begin, end) = (format!("BEGIN {label}"), format!("END {label}"));
    let invalid = |problem: String| ReadError::Invalid(format!("{problem}: copy all lines from BEGIN to END again"));
    if text.matches(&end).count() > text.matches(&begin).count() {
        return Err(invalid(format!("a line -----{begin}----- is missing")));
    }
    let block = |rest: &str| {
        let (body, _) = rest.split_once(&end).ok_or_else(|| invalid(format!("a line -----{end}----- is missing")))?;
        let digits: Vec<u8> = body.bytes().filter(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/')).collect();
        BASE64.decode(digits).map_err(|_| invalid("characters were lost or changed".to_owned()))
    };
    text.split(&begin).skip(1).map(block).collect()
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
        ] {
            assert_eq!(decode("X", &changed).unwrap(), [bytes.as_slice()]);
        }
        assert_eq!(decode("X", &(encode("X", b"a") + &encode("Y", b"b") + &encode("X", b"c"))).unwrap(), [b"a", b"c"]);
    }

    #[test]
    fn an_incomplete_block_is_refused() {
        let problem = |text: &str| decode("X", text).unwrap_err().to_string();
        assert!(problem("BEGIN X YQ").starts_with("a line -----END X----- is missing"));
        assert!(problem("YQ END X").starts_with("a line -----BEGIN X----- is missing"));
        assert!(problem("BEGIN X Y END X").starts_with("characters were lost"));
    }
}
