//! Numbers the segments of the log, or the tables of the index, and keeps a catalogue of them.
//!
//! The slots form pages of [`PAGE_SLOTS`]. The first slot of a page is its catalogue: a chunk that describes the items in the other
//! slots. Opening a map reads only the catalogues, and a changed description changes only one small chunk.

use crate::Error;
use crate::chunk::{Chunk, computed};
use crate::encoding::Reader;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) const PAGE_SLOTS: u32 = 64;

/// A chunk with a description.
pub(crate) trait Item: Clone {
    fn chunk(&self) -> &Chunk;

    fn describe(&self, output: &mut Vec<u8>);

    fn from_description(description: &mut Reader<'_>, chunk: Chunk) -> Result<Self, Error>;
}

/// The items by slot. A clone shares each page until it changes.
#[derive(Clone, Debug)]
pub(crate) struct Pages<T>(Vec<Arc<Vec<Option<T>>>>);

impl<T: Item> Pages<T> {
    pub fn slot_count(&self) -> u32 {
        u32::try_from(self.0.len()).unwrap_or(u32::MAX).saturating_mul(PAGE_SLOTS)
    }

    pub fn get(&self, slot: u32) -> Option<&T> {
        self.0.get(page_of(slot))?.get(place_of(slot))?.as_ref()
    }

    pub fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..).zip(self.0.iter().flat_map(|page| page.iter())).filter_map(|(slot, item)| Some((slot, item.as_ref()?)))
    }

    /// The chunk in a slot. It is empty if the slot is free, and so is the catalogue of a page without items.
    pub fn chunk(&self, slot: u32) -> Chunk {
        if let Some(item) = self.get(slot) {
            return item.chunk().clone();
        }
        let mut catalogue = Vec::new();
        let page = self.0.get(page_of(slot)).filter(|_| place_of(slot) == 0);
        for (place, item) in (0..=u8::MAX).zip(page.into_iter().flat_map(|page| page.iter())) {
            if let Some(item) = item {
                catalogue.push(place);
                item.describe(&mut catalogue);
            }
        }
        computed(catalogue)
    }

    fn entry(&mut self, slot: u32) -> Option<&mut Option<T>> {
        Arc::make_mut(self.0.get_mut(page_of(slot))?).get_mut(place_of(slot))
    }
}

/// [`Pages`] that can be changed.
#[derive(Debug)]
pub(crate) struct Slots<T> {
    pages: Pages<T>,
    free: BTreeSet<u32>,
    changed: BTreeSet<u32>,
}

impl<T: Item> Slots<T> {
    pub const fn new() -> Self {
        Self { pages: Pages(Vec::new()), free: BTreeSet::new(), changed: BTreeSet::new() }
    }

    /// Reads the catalogues among the chunks of all slots.
    pub fn open(chunks: &[&Chunk]) -> Result<Self, Error> {
        let mut slots = Self::new();
        for page in chunks.chunks(PAGE_SLOTS as usize) {
            let first = slots.add_page();
            let catalogue = page.first().map(|chunk| chunk.read_all()).transpose()?.unwrap_or_default();
            let mut descriptions = Reader(&catalogue);
            while !descriptions.0.is_empty() {
                let place = descriptions.u8()?;
                let slot = first.saturating_add(place.into());
                let chunk = page.get(usize::from(place)).filter(|_| slots.free.remove(&slot));
                let chunk = chunk.ok_or(Error::Malformed("a catalogue describes a slot that is not free"))?;
                slots.replace(slot, Some(T::from_description(&mut descriptions, Arc::clone(chunk))?));
            }
        }
        slots.changed.clear();
        Ok(slots)
    }

    pub const fn pages(&self) -> &Pages<T> {
        &self.pages
    }

    /// Puts an item into the lowest free slot, and returns that slot.
    pub fn insert(&mut self, item: T) -> u32 {
        if self.free.is_empty() {
            self.add_page();
        }
        let slot = self.free.pop_first().unwrap_or_default();
        self.replace(slot, Some(item));
        slot
    }

    pub fn remove(&mut self, slot: u32) {
        if self.replace(slot, None).is_some() {
            self.free.insert(slot);
        }
    }

    /// Gives access to an item, to change its description but not its chunk.
    pub fn description_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.changed.insert(catalogue_of(slot));
        self.pages.entry(slot)?.as_mut()
    }

    /// Gives access to an item, to change its chunk too.
    pub fn item_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.changed.insert(slot);
        self.description_mut(slot)
    }

    /// The slots whose chunks may have changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<u32> {
        std::mem::take(&mut self.changed)
    }

    fn replace(&mut self, slot: u32, item: Option<T>) -> Option<T> {
        self.changed.extend([catalogue_of(slot), slot]);
        std::mem::replace(self.pages.entry(slot)?, item)
    }

    /// Adds a page of free slots, and returns the slot of its catalogue.
    fn add_page(&mut self) -> u32 {
        let first = self.pages.slot_count();
        self.pages.0.push(Arc::new(vec![None; PAGE_SLOTS as usize]));
        self.free.extend((first..self.pages.slot_count()).skip(1));
        first
    }
}

const fn page_of(slot: u32) -> usize {
    (slot / PAGE_SLOTS) as usize
}

const fn place_of(slot: u32) -> usize {
    (slot % PAGE_SLOTS) as usize
}

const fn catalogue_of(slot: u32) -> u32 {
    slot.saturating_sub(slot % PAGE_SLOTS)
}
