//! Escapes every field of a log line, so that text from users and peers can neither forge a line nor disguise one.

use pbft_text::{escape, escape_json};
use std::io::{self, Write};
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::debug_fn;

/// Formats the fields of a text line. The finished line cannot be escaped, because it has colour codes of its own.
pub fn escaped_fields() -> impl for<'writer> FormatFields<'writer> {
    let fields = debug_fn(|writer, field, value| {
        let value = escape(&format!("{value:?}"));
        if field.name() == "message" { writer.write_str(&value) } else { write!(writer, "{field}={value}") }
    });
    fields.delimited(" ")
}

/// A writer that takes one whole line of JSON per call.
pub struct EscapedJson<W>(pub W);

impl<W: Write> Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(escape_json(&String::from_utf8_lossy(line)).as_bytes()).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[test]
    fn text_from_outside_stays_on_its_line_and_in_its_order() {
        let log = || tracing::warn!(event = "test", name = %"a\u{202e}\nb", "from {}", "c\u{2066}");
        let (mut reader, writer) = io::pipe().unwrap();
        let lines = || tracing_subscriber::fmt().without_time().with_ansi(false).with_level(false).with_target(false);
        let text = lines().fmt_fields(escaped_fields()).with_writer(Mutex::new(writer.try_clone().unwrap()));
        tracing::subscriber::with_default(text.finish(), log);
        let json = lines().json().flatten_event(true).with_writer(Mutex::new(EscapedJson(writer)));
        tracing::subscriber::with_default(json.finish(), log);
        let expected = [
            r#"from c\u{2066} event="test" name=a\u{202e}\nb"#,
            r#"{"message":"from c\u2066","event":"test","name":"a\u202e\nb"}"#,
        ];
        assert_eq!(io::read_to_string(&mut reader).unwrap().lines().collect::<Vec<_>>(), expected);
    }
}
