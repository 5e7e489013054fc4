//! Reduces a large TOML document to an outline that is cheap to parse.
//!
//! The `toml` crate builds a tree of the whole text before it checks anything, and that tree can be hundreds of times as large
//! as the text. Our large documents are large only because of their lists, so the outline keeps just the last item of each list
//! and remembers where the others are. [`crate::pieces`] parses those one at a time.

use crate::{ReadError, size};
use std::collections::BTreeMap;
use std::ops::Range;
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The largest text that is parsed in one piece: a whole document, or one item of a list.
pub const PIECE_BYTES: usize = 64 << 10;
/// The most words, strings and punctuation marks in an outline.
const MAX_TOKENS: usize = 1 << 18;
/// The largest outline. A proposal holds its hand-offs as one string.
const MAX_OUTLINE_BYTES: usize = 32 << 20;
/// The most items in all lists together. A succession may have a million clients, and as many signatures.
const MAX_ITEMS: usize = 2_100_000;
/// A longer `[[header]]` is not recognised as repeated.
const MAX_HEADER_TOKENS: usize = 64;

/// A document without its comments, its blank lines and most items of its lists.
#[derive(Default)]
pub struct Outline {
    /// Valid TOML, if the document is.
    pub text: String,
    /// The items that were left out, by the position in the document of the item that follows them.
    pub omitted: BTreeMap<usize, Vec<Range<usize>>>,
    tokens: Vec<Position>,
}

/// The start of a token.
#[derive(Clone, Copy)]
struct Position {
    outline: usize,
    document: usize,
}

/// The list of the form `[item, item]` that is being read. Lists within its items stay as they are.
struct InlineList {
    /// The number of open brackets, with the list's own.
    depth: usize,
    item: Option<Range<usize>>,
    expects_item: bool,
}

/// The state of one pass over a document.
#[derive(Default)]
struct Scanner<'a> {
    document: &'a str,
    outline: Outline,
    omitted_items: usize,
    /// The number of open brackets and braces.
    depth: usize,
    /// The last token that was not a space, a line break or a comment.
    previous: Option<(TokenKind, usize)>,
    /// The `[[header]]` that is being read, with its position.
    section: Option<(&'a str, usize)>,
    list: Option<InlineList>,
}

impl Outline {
    /// Outlines a document. Mistakes in it are left for the parser to find.
    pub fn of(document: &str) -> Result<Self, ReadError> {
        let mut scanner = Scanner { document, ..Scanner::default() };
        for token in Source::new(document).lex() {
            scanner.scan(token.kind(), token.span().start()..token.span().end())?;
        }
        Ok(scanner.outline)
    }

    /// Converts a position in the outline to the one in the document.
    pub fn locate(&self, position: usize) -> usize {
        let following = self.tokens.partition_point(|token| token.outline <= position);
        let token = following.checked_sub(1).and_then(|index| self.tokens.get(index));
        token.map_or(position, |token| token.document.saturating_add(position.saturating_sub(token.outline)))
    }

    /// Like [`Self::locate`], for a range that is not empty.
    pub fn locate_range(&self, range: &Range<usize>) -> Range<usize> {
        self.locate(range.start)..self.locate(range.end.saturating_sub(1)).saturating_add(1)
    }

    fn push(&mut self, token: &str, document: usize) -> Result<(), ReadError> {
        if self.tokens.len() >= MAX_TOKENS {
            return Err(too_large(&format!("{MAX_TOKENS} words and punctuation marks outside the items of lists")));
        }
        if self.text.len().saturating_add(token.len()) > MAX_OUTLINE_BYTES {
            return Err(too_large(&format!("{} outside the items of lists", size::display(MAX_OUTLINE_BYTES as u64))));
        }
        self.tokens.push(Position { outline: self.text.len(), document });
        self.text.push_str(token);
        Ok(())
    }

    /// Takes back the item that was read last, because another one starts at `next`.
    fn omit(&mut self, item: Range<usize>, next: usize) {
        let kept = self.tokens.partition_point(|token| token.document < item.start);
        self.text.truncate(self.tokens.get(kept).map_or(self.text.len(), |first| first.outline));
        self.tokens.truncate(kept);
        // The lists within the item are parsed with it.
        let mut items = self.omitted.split_off(&item.start).remove(&item.start).unwrap_or_default();
        items.push(item);
        self.omitted.insert(next, items);
    }
}

impl Scanner<'_> {
    fn scan(&mut self, kind: TokenKind, span: Range<usize>) -> Result<(), ReadError> {
        let token = self.document.get(span.clone()).unwrap_or_default();
        let is_line_start = self.outline.text.is_empty() || self.outline.text.ends_with('\n');
        match kind {
            TokenKind::Comment | TokenKind::Eof => return Ok(()),
            TokenKind::Whitespace | TokenKind::Newline if is_line_start => return Ok(()),
            TokenKind::Whitespace => return self.outline.push(" ", span.start),
            TokenKind::Newline => return self.outline.push(token, span.start),
            TokenKind::LeftSquareBracket if is_line_start && self.depth == 0 => self.begin_section(span.start)?,
            _ => self.continue_list(kind, span.start)?,
        }
        match kind {
            TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket => self.depth = self.depth.saturating_add(1),
            TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if kind == TokenKind::LeftSquareBracket && matches!(self.previous, Some((TokenKind::Equals, _))) {
            self.list.get_or_insert(InlineList { depth: self.depth, item: None, expects_item: true });
        }
        self.previous = Some((kind, span.end));
        self.outline.push(token, span.start)
    }

    /// Handles a table's header. If it repeats the previous `[[header]]`, nothing that follows can refer to the previous item.
    fn begin_section(&mut self, start: usize) -> Result<(), ReadError> {
        let header = self.document.get(start..).and_then(list_header);
        match std::mem::replace(&mut self.section, header.map(|header| (header, start))) {
            Some((previous, item)) if Some(previous) == header => self.omit(item..self.previous_end(), start),
            _ => Ok(()),
        }
    }

    /// Finds the items of an inline list, by the commas between them.
    fn continue_list(&mut self, kind: TokenKind, start: usize) -> Result<(), ReadError> {
        let end = self.previous_end();
        let Some(list) = self.list.as_mut().filter(|list| list.depth == self.depth) else { return Ok(()) };
        match kind {
            TokenKind::RightSquareBracket | TokenKind::RightCurlyBracket => self.list = None,
            TokenKind::Comma => {
                list.item = list.item.take().map(|item| item.start..end);
                list.expects_item = true;
            }
            _ if list.expects_item => {
                list.expects_item = false;
                if let Some(item) = list.item.replace(start..start) {
                    return self.omit(item, start);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn omit(&mut self, item: Range<usize>, next: usize) -> Result<(), ReadError> {
        if self.omitted_items >= MAX_ITEMS {
            return Err(too_large(&format!("{MAX_ITEMS} items in lists")));
        }
        if item.len() <= PIECE_BYTES {
            self.omitted_items = self.omitted_items.saturating_add(1);
            self.outline.omit(item, next);
        }
        Ok(())
    }

    fn previous_end(&self) -> usize {
        self.previous.map_or(0, |(_, end)| end)
    }
}

/// The `[[name]` at the start of `text`, if there is one.
fn list_header(text: &str) -> Option<&str> {
    let mut tokens = Source::new(text).lex().take(MAX_HEADER_TOKENS);
    let close = tokens.find(|token| token.kind() == TokenKind::RightSquareBracket)?;
    text.get(..close.span().end()).filter(|header| header.starts_with("[["))
}

fn too_large(limit: &str) -> ReadError {
    ReadError::Invalid(format!("too large: the limit for TOML is {limit}; check that this is the right file"))
}
