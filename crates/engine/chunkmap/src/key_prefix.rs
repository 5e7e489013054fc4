//! Speeds up searches in ordered collections of keys.

/// The first 16 bytes of a key as a number, padded with zeros. The pair of this number and the key sorts as the key does.
///
/// A tree that holds such pairs compares most keys without following their pointers, and so avoids a cache miss for each.
pub fn key_prefix(key: &[u8]) -> u128 {
    let mut prefix = [0; 16];
    prefix.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    u128::from_be_bytes(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_sort_as_their_keys_do() {
        let long = |last: u8| [&[7; 16][..], &[last]].concat();
        let keys = [vec![], vec![0], vec![0, 0], vec![0, 1], vec![7; 15], vec![7; 16], long(0), long(9), vec![8]];
        assert!(keys.is_sorted() && keys.iter().map(|key| (key_prefix(key), key)).is_sorted_by(|left, right| left < right));
    }
}
