//! Advice for common mistakes in TOML and JSON, where the parser's message does not name the cause.

/// Advice for text that was copied with its Markdown code fence.
pub const FENCE: &str = "remove the Markdown fence lines (```)";

/// Advice for a well-formed value of the wrong type, given serde's message.
pub fn for_value(message: &str) -> Option<String> {
    let is_type = message.starts_with("invalid type: ");
    let expects_number =
        ["expected u16", "expected u32", "expected u64", "expected usize"].iter().any(|end| message.ends_with(end));
    let hint = if message == "invalid socket address syntax" {
        "expected an IP address of this machine and a port, such as 0.0.0.0:7100, without a host name or http://"
    } else if expects_number {
        "write a whole number, 0 or more, without quotes or a unit"
    } else if is_type && message.ends_with("expected a boolean") {
        "write true or false, without quotes"
    } else if is_type && message.ends_with("expected a string") {
        "write the value in quotes"
    } else if message == "invalid type: map, expected a sequence" {
        "a table that may repeat has two brackets, such as [[routes]]"
    } else if message.starts_with("unknown field `decline`") {
        "a replica's setting `decline` belongs in the table [primary]"
    } else if message.starts_with("unknown field") && message.ends_with("`member`, `to`, `proxy`") {
        "all lines after [[routes]] belong to that route, so put routes at the end of the file"
    } else if is_type && message.ends_with("expected a sequence") {
        "write a list in square brackets, with commas between its items"
    } else if let Some(list) = ["operators", "clients"].iter().find(|list| message == format!("missing field `{list}`")) {
        return Some(format!("if there are none, write {list} = [] above the first table"));
    } else {
        return None;
    };
    Some(hint.to_owned())
}

/// Advice for a line that is not valid TOML.
pub(crate) fn for_toml_syntax(line: &str) -> Option<String> {
    // A password may contain `#`, so the sign that ends it may seem to be in a comment.
    let may_have_password = line.contains('@');
    let without_password = |value| if may_have_password { "..." } else { value };
    let line = line.split('#').next().unwrap_or_default();
    if let Some(hint) = line.chars().find_map(for_character) {
        return Some(hint);
    }
    let line = line.trim();
    if line.starts_with("```") {
        return Some(FENCE.to_owned());
    }
    if line.starts_with(';') || line.starts_with("//") {
        return Some("comments start with #".to_owned());
    }
    if let Some((name, value)) = line.split_once(": ").filter(|(name, _)| is_name(name)) {
        return Some(format!("write {name} = {}", without_password(value)));
    }
    let (name, value) = assignment(line)?;
    if value.is_empty() || value.contains(['"', '\'', '[', '{']) || toml::de::DeValue::parse(value).is_ok() {
        None
    } else if value.chars().all(|char| char.is_ascii_digit() || matches!(char, ',' | ' ')) {
        Some("write the number without separators or leading zeros".to_owned())
    } else if ["true", "false", "yes", "no", "on", "off"].contains(&value.to_ascii_lowercase().as_str()) {
        Some("write true or false, in lower case".to_owned())
    } else {
        Some(format!("write {name} = \"{}\"", without_password(value)))
    }
}

/// Removes the user and the password from any URL that a message quotes. They may contain any character, so all is removed from
/// the first quotation mark to the last `@`.
pub fn without_credentials(message: &str) -> String {
    let quoted = message.split_once(['"', '`']).and_then(|(start, rest)| Some((start, rest.rsplit_once('@')?.1)));
    match quoted.and_then(|(start, end)| Some((message.get(..=start.len())?, end))) {
        Some((start, end)) if end.contains(['"', '`']) => format!("{start}...@{end}"),
        _ => message.to_owned(),
    }
}

/// Splits `name = value`.
pub(crate) fn assignment(line: &str) -> Option<(&str, &str)> {
    line.split_once('=').map(|(name, value)| (name.trim(), value.trim())).filter(|(name, _)| is_name(name))
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|char| char.is_ascii_lowercase() || matches!(char, '_' | '.'))
}

/// Advice for the characters that word processors and web pages substitute.
pub fn for_character(found: char) -> Option<String> {
    match found {
        '“' | '”' | '„' | '‘' | '’' | '«' | '»' => {
            Some(format!("replace the curly quotes ({found}) with straight quotes (\")"))
        }
        '\u{a0}' | '\u{2000}'..='\u{200f}' | '\u{202f}' | '\u{2060}' | '\u{3000}' | '\u{feff}' => {
            Some(format!("remove the invisible character U+{:04X}", u32::from(found)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misplaced_decline_is_directed_to_its_table() {
        let hint = for_value("unknown field `decline`, expected one of `member`, `to`, `proxy`");
        assert_eq!(hint.unwrap(), "a replica's setting `decline` belongs in the table [primary]");
    }

    #[test]
    fn a_hint_does_not_repeat_a_password() {
        let hints = ["proxy = http://u:secret@p:1", "proxy: \"http://u:secret@p:1\""].map(|line| for_toml_syntax(line).unwrap());
        assert_eq!(hints, ["write proxy = \"...\"", "write proxy = ..."]);
    }
}
