//! Escapes text from users and peers, so that a terminal shows it instead of obeying it.

/// Escapes control characters, line breaks included, and invisible characters that reorder or hide text.
pub fn escape(text: &str) -> String {
    replace(text, &[], |char| char.escape_default().to_string())
}

/// Like [`escape`], but keeps newlines and tabs.
pub fn escape_lines(text: &str) -> String {
    replace(text, &['\n', '\t'], |char| char.escape_default().to_string())
}

/// Escapes the characters that JSON allows in strings but a terminal would obey. The document's value is unchanged.
pub fn escape_json(json: &str) -> String {
    replace(json, &['\n'], |char| char.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect())
}

fn is_unsafe(char: char) -> bool {
    let is_bidi_control = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let is_zero_width = matches!(char, '\u{ad}' | '\u{17b4}' | '\u{17b5}' | '\u{200b}' | '\u{2060}'..='\u{2065}' | '\u{feff}');
    let is_filler = matches!(char, '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}');
    let is_format_control =
        matches!(char, '\u{206a}'..='\u{206f}' | '\u{fff0}'..='\u{fffb}' | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}');
    let is_tag = matches!(char, '\u{e0000}'..='\u{e00ff}' | '\u{e01f0}'..='\u{e0fff}');
    let is_line_break = matches!(char, '\u{2028}' | '\u{2029}');
    char.is_control() || is_line_break || is_bidi_control || is_zero_width || is_filler || is_format_control || is_tag
}

/// Joiners and variation selectors are invisible too, but scripts and emoji need them to shape the preceding character.
const fn is_shaping(char: char) -> bool {
    matches!(char, '\u{34f}' | '\u{180b}'..='\u{180f}' | '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}')
}

fn replace(text: &str, kept: &[char], replacement: impl Fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for char in text.chars() {
        // After ASCII there is nothing to shape, so the character would only make two different names look alike.
        let is_hidden = is_shaping(char) && escaped.chars().next_back().is_none_or(|previous| previous.is_ascii());
        if (is_unsafe(char) || is_hidden) && !kept.contains(&char) {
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
    fn no_invisible_character_hides_in_a_name() {
        for char in "\u{ad}\u{34f}\u{180e}\u{200c}\u{200d}\u{206e}\u{3164}\u{fe0f}\u{fff9}\u{1d173}\u{e0041}\u{e0100}".chars() {
            let name = format!("ad{char}{char}min");
            assert_eq!(escape(&name), format!("ad{0}{0}min", char.escape_unicode()));
            let json = escape_json(&serde_json::to_string(&name).unwrap());
            assert!(json.is_ascii() && serde_json::from_str::<String>(&json).unwrap() == name, "{json}");
        }
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let json = escape_json(&serde_json::to_string(HOSTILE).unwrap());
        assert_eq!(json, r#""a\u001b[2J\u009b\u202e\r\n\tb""#);
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), HOSTILE);
    }
}
