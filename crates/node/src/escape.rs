//! Escapes text from users and peers, so that a terminal shows it instead of obeying it.

/// Escapes control characters, line breaks included, and invisible characters that reorder or hide text.
pub fn escape(text: &str) -> String {
    replace(text, is_unsafe, |char| char.escape_default().to_string())
}

/// Like [`escape`], but keeps newlines and tabs.
pub fn escape_lines(text: &str) -> String {
    replace(text, |char| is_unsafe(char) && !matches!(char, '\n' | '\t'), |char| char.escape_default().to_string())
}

/// Escapes the characters that JSON allows in strings but a terminal would obey. The document's value is unchanged.
pub fn escape_json(json: &str) -> String {
    replace(json, |char| is_unsafe(char) && char != '\n', |char| format!("\\u{:04x}", u32::from(char)))
}

/// Joiners and variation selectors are safe: scripts and emoji need them.
fn is_unsafe(char: char) -> bool {
    let is_bidi_control = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let is_invisible = matches!(char, '\u{200b}' | '\u{2060}'..='\u{2064}' | '\u{feff}');
    char.is_control() || matches!(char, '\u{2028}' | '\u{2029}') || is_bidi_control || is_invisible
}

fn replace(text: &str, matches: impl Fn(char) -> bool, replacement: impl Fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        if matches(char) {
            escaped.push_str(&replacement(char));
        } else {
            escaped.push(char);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\u{1b}[2J\u{9b}\u{202e}\r\n\tb";

    #[test]
    fn control_and_direction_characters_are_escaped_and_other_text_is_not() {
        assert_eq!(escape(HOSTILE), r"a\u{1b}[2J\u{9b}\u{202e}\r\n\tb");
        assert_eq!(escape_lines(HOSTILE), "a\\u{1b}[2J\\u{9b}\\u{202e}\\r\n\tb");
        let ordinary = "é \"שלום\" it's C:\\ 👩\u{200d}💻";
        assert_eq!(escape(ordinary), ordinary);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let json = escape_json(&serde_json::to_string(HOSTILE).unwrap());
        assert_eq!(json, r#""a\u001b[2J\u009b\u202e\r\n\tb""#);
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), HOSTILE);
    }
}
