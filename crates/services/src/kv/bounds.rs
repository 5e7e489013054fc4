//! The bounds of a range of keys. An index finds both ends at once, so a scan compares no key in between.

use super::RangeEnd;
use std::borrow::Cow;
use std::ops::Bound;

/// In a program's store, the keys from here on are not the program's. No text begins with such a byte.
pub(super) const FIRST_RESERVED_KEY: &[u8] = b"\xfe";

/// The ends of a range. The upper one is never below the start.
#[derive(Clone)]
pub(super) struct Bounds<'a> {
    start: &'a [u8],
    end: Bound<Cow<'a, [u8]>>,
}

impl<'a> Bounds<'a> {
    pub fn new(start: &'a [u8], end: &'a RangeEnd) -> Self {
        let end = match end {
            RangeEnd::Start => Bound::Included(start.into()),
            RangeEnd::Before(end) => Bound::Excluded(start.max(end).into()),
            RangeEnd::Prefix => first_after_prefix(start).map_or(Bound::Unbounded, |end| Bound::Excluded(end.into())),
            RangeEnd::Last => Bound::Unbounded,
        };
        Self { start, end }
    }

    /// The part that a scan sees. In a program's store, a range has reserved keys only if it starts with one.
    pub fn visible(&self, is_programs: bool) -> Self {
        let reaches_reserved = || match &self.end {
            Bound::Included(end) | Bound::Excluded(end) => **end > *FIRST_RESERVED_KEY,
            Bound::Unbounded => true,
        };
        if is_programs && self.start < FIRST_RESERVED_KEY && reaches_reserved() {
            return Self { start: self.start, end: Bound::Excluded(FIRST_RESERVED_KEY.into()) };
        }
        self.clone()
    }

    /// The start, and the lowest key above the range if there is one.
    pub fn half_open(&self) -> (&[u8], Option<Cow<'_, [u8]>>) {
        let end = match &self.end {
            Bound::Included(last) => Some([last, &[0][..]].concat().into()),
            Bound::Excluded(end) => Some(Cow::Borrowed(&**end)),
            Bound::Unbounded => None,
        };
        (self.start, end)
    }

    /// The argument for the `range` method of an ordered map or set.
    pub fn as_range(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Bound::Included(self.start), self.end.as_ref().map(|end| &**end))
    }
}

impl RangeEnd {
    /// The end of the keys with this prefix, in a form that does not depend on the range's start.
    pub fn after_prefix(prefix: &[u8]) -> Self {
        first_after_prefix(prefix).map_or(Self::Last, Self::before)
    }
}

/// The lowest key above all those with this prefix, if there is one.
fn first_after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let (last, front) = prefix.get(..=prefix.iter().rposition(|byte| *byte < u8::MAX)?)?.split_last()?;
    Some([front, &[last.saturating_add(1)]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::RangeBounds;

    #[test]
    fn the_bounds_hold_exactly_the_keys_of_the_range() {
        let bytes = [0, 1, 254, 255];
        let pairs = bytes.iter().flat_map(|first| bytes.map(|second| vec![*first, second]));
        let keys: Vec<Vec<u8>> = [vec![]].into_iter().chain(bytes.map(|byte| vec![byte])).chain(pairs).collect();
        let ends = keys.iter().map(RangeEnd::before).chain([RangeEnd::Start, RangeEnd::Prefix, RangeEnd::Last]);
        for end in ends {
            for (start, key) in keys.iter().flat_map(|start| keys.iter().map(move |key| (start, key))) {
                let is_inside = RangeBounds::<[u8]>::contains(&Bounds::new(start, &end).as_range(), key.as_slice());
                assert_eq!(is_inside, key >= start && end.includes(start, key), "{start:?} {end:?} {key:?}");
            }
        }
    }
}
