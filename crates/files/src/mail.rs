//! Restores a generated TOML file that was pasted into a mail, and has been quoted or wrapped on the way.

use crate::parse_toml;
use serde::de::IgnoredAny;
use std::borrow::Cow;

/// The start of the comment with which each such file begins.
const HEADER: &str = "# pbft ";
const MULTI_LINE_QUOTES: &str = "\"\"\"";

/// Removes quoting and line breaks that mail has added. A text that is valid, or stays invalid, is returned as it is.
#[doc(hidden)]
pub fn undo_mail(text: &str) -> Cow<'_, str> {
    let is_valid = |text: &str| parse_toml::<IgnoredAny>(text).is_ok();
    if is_valid(text) {
        return text.into();
    }
    let restored = unwrap_lines(&unquoted_lines(text));
    if is_valid(&restored) { restored.into() } else { text.into() }
}

/// The lines between the sender's greeting and signature, without their marks of quotation.
fn unquoted_lines(text: &str) -> Vec<&str> {
    let lines = text.lines().map(|line| line.trim_start_matches(|char: char| char == '>' || char.is_whitespace()).trim_end());
    let start = lines.clone().position(|line| line.starts_with(HEADER)).unwrap_or(0);
    let mut lines: Vec<&str> = lines.skip(start).take_while(|line| *line != "--").filter(|line| !line.is_empty()).collect();
    while lines.pop_if(|line| !line.contains(['=', '"', ']'])).is_some() {}
    lines
}

fn unwrap_lines(lines: &[&str]) -> String {
    let mut text = String::new();
    let mut is_in_comment = false;
    let mut is_in_string = false;
    for line in lines {
        let continues_comment = is_in_comment && !line.starts_with(['#', '[']) && !line.contains(" =");
        if continues_comment || text.ends_with(" =") {
            text.push(' ');
        } else if !is_in_string {
            text.push('\n');
        }
        // Only digits can be joined safely: a break in other text may have replaced a space.
        if is_in_string && line.contains(' ') {
            text.push('\n');
        }
        text.push_str(line);
        is_in_comment = continues_comment || line.starts_with('#');
        if !is_in_comment && line.replace(MULTI_LINE_QUOTES, "").matches('"').count() % 2 == 1 {
            is_in_string = !is_in_string;
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use toml::Table;

    #[test]
    fn quoting_wrapping_and_the_text_around_a_file_are_undone() {
        let expected: Table = parse_toml("a = 1\n[keys]\nkey = \"0123abcd\"\nlines = \"\"\"\nab\ncd==\"\"\"").unwrap();
        for text in [
            "On Monday, they wrote:\r\n> > # pbft card.\r\n> > a = 1\r\n> >\r\n> > [keys]\r\n> > key = \"0123abcd\"\r\n> > lines = \"\"\"\n> > ab\n> > cd==\"\"\"\n\nThanks",
            "# pbft card. An edit\nvoids it.\na = 1\n[keys]\nkey = \n\"012\n3ab\ncd\"\nlines = \"\"\"\nab\ncd==\"\"\"\n-- \nphone = 1",
        ] {
            assert_eq!(parse_toml::<Table>(&undo_mail(text)).unwrap(), expected, "{text}");
        }
        for text in ["a = 1", "> name = \"one\n> two three\""] {
            assert_eq!(undo_mail(text), text);
        }
    }
}
