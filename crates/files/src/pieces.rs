//! Deserialises a large TOML document from its [`Outline`], parsing the omitted items one at a time.

use crate::outline::Outline;
use serde::de::value::{MapAccessDeserializer, MapDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, Error as _, IntoDeserializer, SeqAccess, Visitor};
use std::cell::Cell;
use std::ops::Range;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Error, ValueDeserializer};

/// A parser's error, and its position in the document.
pub struct Mistake {
    pub error: Error,
    pub position: Option<usize>,
    /// Whether the text is not TOML at all, as opposed to TOML with the wrong contents.
    pub is_syntax: bool,
}

/// Deserialises `document`, whose outline is given.
pub fn deserialize<T: DeserializeOwned>(document: &str, outline: &Outline) -> Result<T, Mistake> {
    let pieces = Pieces { document, outline, failed_item: Cell::new(None), is_syntax: Cell::new(false) };
    let root = DeTable::parse(&outline.text).inspect_err(|_| pieces.is_syntax.set(true));
    root.and_then(|root| T::deserialize(Node { value: table_value(root), pieces: &pieces })).map_err(|error| {
        let offset = error.span().map(|span| span.start);
        let position = match pieces.failed_item.get() {
            Some(start) => Some(start.saturating_add(offset.unwrap_or(0))),
            None => offset.map(|offset| outline.locate(offset)),
        };
        Mistake { error, position, is_syntax: pieces.is_syntax.get() }
    })
}

/// The document that is being deserialised. Serde's errors cannot carry more than a message, so the rest is recorded here.
struct Pieces<'a> {
    document: &'a str,
    outline: &'a Outline,
    /// The position of the omitted item that has a mistake.
    failed_item: Cell<Option<usize>>,
    is_syntax: Cell<bool>,
}

/// A value of the outline.
struct Node<'a> {
    value: Spanned<DeValue<'a>>,
    pieces: &'a Pieces<'a>,
}

/// An item of a list.
enum Item<'a> {
    Kept(Node<'a>),
    /// The item's place in the document, and whether it has the form `[[header]]`.
    Omitted(Range<usize>, bool),
}

/// The items of a list, in order.
struct Items<'a, I> {
    items: I,
    pieces: &'a Pieces<'a>,
}

impl<'a> Pieces<'a> {
    fn omitted_before(&self, item: &Spanned<DeValue<'_>>) -> &'a [Range<usize>] {
        self.outline.omitted.get(&self.outline.locate(item.span().start)).map_or(&[], Vec::as_slice)
    }

    fn is_whole(&self, value: &Spanned<DeValue<'_>>) -> bool {
        match value.get_ref() {
            DeValue::Table(table) => table.values().all(|value| self.is_whole(value)),
            DeValue::Array(items) => items.iter().all(|item| self.omitted_before(item).is_empty() && self.is_whole(item)),
            _ => true,
        }
    }

    fn parse_item(&self, place: Range<usize>, is_section: bool) -> Result<Spanned<DeValue<'a>>, Error> {
        let text = self.document.get(place).unwrap_or_default();
        let parsed = if is_section { DeTable::parse(text).map(table_value).and_then(only_item) } else { DeValue::parse(text) };
        parsed.inspect_err(|_| self.is_syntax.set(true))
    }
}

fn table_value(table: Spanned<DeTable<'_>>) -> Spanned<DeValue<'_>> {
    Spanned::new(table.span(), DeValue::Table(table.into_inner()))
}

/// The item in a document that consists of one `[[header]]` and its settings.
fn only_item(value: Spanned<DeValue<'_>>) -> Result<Spanned<DeValue<'_>>, Error> {
    let item = match value.into_inner() {
        DeValue::Table(table) => table.into_iter().next().map(|(_, inner)| only_item(inner)),
        DeValue::Array(items) => items.into_iter().next().map(Ok),
        _ => None,
    };
    item.unwrap_or_else(|| Err(Error::custom("expected an item of a list")))
}

impl<'a> Node<'a> {
    /// The library's deserialiser knows the positions of mistakes, so it gets every value from which nothing is omitted.
    fn is_whole(&self) -> bool {
        self.pieces.is_whole(&self.value)
    }

    fn entries(table: DeTable<'a>, pieces: &'a Pieces<'a>) -> MapDeserializer<'a, impl Iterator<Item = (Self, Self)>, Error> {
        MapDeserializer::new(table.into_iter().map(move |(name, value)| {
            let name = Spanned::new(name.span(), DeValue::String(name.into_inner()));
            (Self { value: name, pieces }, Self { value, pieces })
        }))
    }
}

impl<'a> Deserializer<'a> for Node<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        let (is_whole, pieces, span) = (self.is_whole(), self.pieces, self.value.span());
        match self.value.into_inner() {
            DeValue::Table(table) if !is_whole => visitor.visit_map(Self::entries(table, pieces)),
            DeValue::Array(items) if !is_whole => {
                let items = items.into_iter().flat_map(|value| {
                    let is_section =
                        value.get_ref().is_table() && pieces.outline.text.as_bytes().get(value.span().start) == Some(&b'[');
                    let omitted = pieces.omitted_before(&value).iter().map(move |place| Item::Omitted(place.clone(), is_section));
                    omitted.chain([Item::Kept(Self { value, pieces })])
                });
                visitor.visit_seq(Items { items, pieces })
            }
            value => ValueDeserializer::from(Spanned::new(span, value)).deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, _: &'static str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (is_whole, pieces, span) = (self.is_whole(), self.pieces, self.value.span());
        match self.value.into_inner() {
            DeValue::Table(table) if !is_whole && table.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(Self::entries(table, pieces)))
            }
            // The library refuses any other value that has omitted items.
            value => ValueDeserializer::from(Spanned::new(span, value)).deserialize_enum(name, variants, visitor),
        }
    }

    serde::forward_to_deserialize_any! {
        <W: Visitor<'a>>
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple tuple_struct
        map struct identifier ignored_any
    }
}

impl<'a> IntoDeserializer<'a, Error> for Node<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'a, I: Iterator<Item = Item<'a>>> SeqAccess<'a> for Items<'a, I> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'a>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let read = |item| match item {
            Item::Kept(node) => seed.deserialize(node),
            Item::Omitted(place, is_section) => {
                let parsed = self.pieces.parse_item(place.clone(), is_section);
                let value = parsed.and_then(|value| seed.deserialize(ValueDeserializer::from(value)));
                value.inspect_err(|_| self.pieces.failed_item.set(Some(place.start)))
            }
        };
        self.items.next().map(read).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
    use toml::Table;

    fn in_pieces<T: DeserializeOwned>(text: &str) -> Result<T, Mistake> {
        deserialize(text, &Outline::of(text).unwrap())
    }

    /// Every form that a list can take.
    const LISTS: &str = "a = [1, 2.5 , 'x,]', # c\r\n [3, 4], {b = [5, 6]},\n]\nt = {u = [7, 8], v = [9, 0]}\n\
        [[c]] # one\nk = [1, 2]\n\n  [[c]]\nk = \"\"\"\n[[c]]\n\"\"\"\n[[c]]\n[c.d]\nk = 3\n[[c]]\n[[c.e]]\nk = 4\n[[c.e]]\n[[c]]\n\
        [[f.\"g]\"]]\n[[f.\"g]\"]]\nk = [5, 6]\n[[c]]\n";

    #[test]
    fn the_outline_keeps_the_last_item_of_a_list() {
        let outline = Outline::of("a = [1, 2, 3] # c\n\n[[b]]\nk = 1\n[[b]]\nk = 2\n").unwrap();
        assert_eq!(outline.text, "a = [3] \n[[b]]\nk = 2\n");
        assert_eq!(outline.omitted.values().map(Vec::len).collect::<Vec<_>>(), [2, 1]);
    }

    #[test]
    fn a_document_reads_the_same_in_pieces_after_any_small_edit() {
        assert_eq!(in_pieces::<Table>(LISTS).ok(), Some(LISTS.parse().unwrap()));
        for position in 0..LISTS.len() {
            for inserted in ["", ",", "[", "]", "{", "}", "=", "\n", "#", "\"", " ", "1", "."] {
                for removed in [0, 1] {
                    let text = [&LISTS[..position], inserted, &LISTS[position + removed..]].concat();
                    // Comments and blank lines are not checked for stray carriage returns.
                    if !text.replace("\r\n", "").contains('\r') {
                        assert_eq!(in_pieces::<Table>(&text).ok(), text.parse().ok(), "{text}");
                    }
                }
            }
        }
    }

    #[test]
    fn lists_within_enums_are_read_and_mistakes_keep_their_position() {
        #[derive(Debug, PartialEq, Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Entry {
            k: u8,
        }
        #[derive(Debug, PartialEq, Deserialize)]
        enum Subject {
            New { list: Option<Vec<Entry>> },
        }
        let text = "# c\n[[New.list]]\nk = 1\n[[New.list]]\nk = 2\n[[New.list]]\nk = 3\n";
        assert_eq!(in_pieces(text).ok(), Some(Subject::New { list: Some([1, 2, 3].map(|k| Entry { k }).into()) }));
        for value in ["1", "2", "3"] {
            let mistake = in_pieces::<Subject>(&text.replace(value, "true")).unwrap_err();
            assert_eq!((mistake.position, mistake.is_syntax), (text.find(value), false));
        }
    }
}
