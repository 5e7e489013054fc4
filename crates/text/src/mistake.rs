//! Makes a parser's message safe to print.

/// Maximum length of a parser's message, which may quote a value of any size.
const MAX_MESSAGE_CHARS: usize = 400;

/// Formats a parser's message and its position as one printable line.
pub fn located_mistake(line: usize, column: usize, message: &str) -> String {
    format!("line {line}, column {column}: {}", printable(message))
}

/// Removes credentials, escapes the characters that a terminal would interpret or hide, and shortens a long message.
pub fn printable(message: &str) -> String {
    let message = without_credentials(message);
    let mut chars = message.chars();
    let mut shown = String::new();
    for char in chars.by_ref().take(MAX_MESSAGE_CHARS) {
        match char {
            '"' | '\'' | '\\' => shown.push(char),
            _ => shown.extend(char.escape_debug()),
        }
    }
    if chars.next().is_some() {
        shown.push_str("...");
    }
    shown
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
