//! Merges ascending sequences of pointers into one.

use super::pointer::Pointer;
use crate::Error;

/// Pointers in the order of their keys.
pub(super) type Source<'a> = Box<dyn Iterator<Item = Result<Pointer, Error>> + 'a>;

/// Yields the newest pointer for each key. It ends after an error, because a later key could be one that the failed source hides.
pub(crate) struct Merge<'a> {
    /// From new to old.
    inputs: Vec<Input<'a>>,
}

struct Input<'a> {
    source: Source<'a>,
    /// The source's next pointer, once it was read.
    next: Option<Pointer>,
}

impl<'a> Merge<'a> {
    /// Merges sources that are ordered from new to old.
    pub(super) fn new(sources: impl IntoIterator<Item = Source<'a>>) -> Self {
        Self { inputs: sources.into_iter().map(|source| Input { source, next: None }).collect() }
    }

    fn advance(&mut self) -> Result<Option<Pointer>, Error> {
        for input in self.inputs.iter_mut().filter(|input| input.next.is_none()) {
            input.next = input.source.next().transpose()?;
        }
        self.inputs.retain(|input| input.next.is_some());
        // Of several equal keys, `min` returns the first, which is the newest.
        let newest = self.inputs.iter_mut().map(|input| &mut input.next).min().and_then(Option::take);
        self.inputs.iter_mut().filter(|input| input.next == newest).for_each(|hidden| hidden.next = None);
        Ok(newest)
    }
}

impl Iterator for Merge<'_> {
    type Item = Result<Pointer, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().inspect_err(|_| self.inputs.clear()).transpose()
    }
}
