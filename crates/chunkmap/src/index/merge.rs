//! Merges ascending sequences of pointers into one.

use super::pointer::Pointer;
use crate::Error;

/// Pointers in the order of their keys. A source may be asked again after its end.
pub(super) type Source<'a> = Box<dyn Iterator<Item = Result<Pointer, Error>> + 'a>;

/// Yields the newest pointer for each key. It ends after an error, because a later key could be one that the failed source hides.
pub(crate) struct Merge<'a> {
    /// From new to old.
    inputs: Vec<Input<'a>>,
    lead: Option<Lead>,
}

/// The input that gave the last pointer, and the one with the lowest key among the others. Most keys come from the same input as the
/// key before them, and then need only one comparison.
#[derive(Clone, Copy)]
struct Lead {
    leader: usize,
    runner_up: Option<usize>,
}

struct Input<'a> {
    source: Source<'a>,
    /// The source's next pointer, once it was read.
    next: Option<Pointer>,
}

impl<'a> Merge<'a> {
    /// Merges sources that are ordered from new to old.
    pub(super) fn new(sources: impl IntoIterator<Item = Source<'a>>) -> Self {
        Self { inputs: sources.into_iter().map(|source| Input { source, next: None }).collect(), lead: None }
    }

    /// The leader's next pointer, if it precedes those of all other inputs.
    fn follow_lead(&mut self, lead: Lead) -> Result<Option<Pointer>, Error> {
        let next = self.inputs.get_mut(lead.leader).and_then(|input| input.source.next()).transpose()?;
        let rival = lead.runner_up.and_then(|index| self.inputs.get(index)?.next.as_ref());
        if next.as_ref().is_some_and(|next| rival.is_none_or(|rival| next < rival)) {
            return Ok(next);
        }
        if let Some(input) = self.inputs.get_mut(lead.leader) {
            input.next = next;
        }
        Ok(None)
    }

    /// The input with the lowest key. Of several equal keys, it has the newest.
    fn lowest(&self) -> Option<usize> {
        let heads = self.inputs.iter().enumerate().filter_map(|(index, input)| Some((input.next.as_ref()?, index)));
        heads.min().map(|(_, index)| index)
    }

    fn advance(&mut self) -> Result<Option<Pointer>, Error> {
        if let Some(lead) = self.lead
            && let Some(pointer) = self.follow_lead(lead)?
        {
            return Ok(Some(pointer));
        }
        self.lead = None;
        for input in self.inputs.iter_mut().filter(|input| input.next.is_none()) {
            input.next = input.source.next().transpose()?;
        }
        self.inputs.retain(|input| input.next.is_some());
        let Some(leader) = self.lowest() else { return Ok(None) };
        let newest = self.inputs.get_mut(leader).and_then(|input| input.next.take());
        let runner_up = self.lowest();
        if runner_up.and_then(|index| self.inputs.get(index)).is_some_and(|input| input.next == newest) {
            self.inputs.iter_mut().filter(|input| input.next == newest).for_each(|hidden| hidden.next = None);
        } else {
            self.lead = Some(Lead { leader, runner_up });
        }
        Ok(newest)
    }
}

impl Iterator for Merge<'_> {
    type Item = Result<Pointer, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().inspect_err(|_| self.inputs.clear()).transpose()
    }
}
