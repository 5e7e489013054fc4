//! The bitmaps in which a status lists the prepared and the committed sequence numbers.

use pbft_message::SequenceNumber;

/// The byte index and mask of `sequence` in a status bitmap. Bit i of byte j stands for `low` + 1 + 8j + i.
fn position(sequence: SequenceNumber, low: SequenceNumber) -> Option<(usize, u8)> {
    let index = sequence.above(low).checked_sub(1)?;
    let byte = usize::try_from(index / 8).ok()?;
    Some((byte, 1_u8.checked_shl(u32::try_from(index % 8).ok()?)?))
}

pub(super) fn set_bit(bits: &mut [u8], sequence: SequenceNumber, low: SequenceNumber) {
    if let Some((byte, mask)) = position(sequence, low)
        && let Some(byte) = bits.get_mut(byte)
    {
        *byte |= mask;
    }
}

/// Tests a bit. A peer's bitmap may be too short, in which case the bit counts as unset.
pub(super) fn has_bit(bits: &[u8], sequence: SequenceNumber, low: SequenceNumber) -> bool {
    position(sequence, low).is_some_and(|(byte, mask)| bits.get(byte).is_some_and(|byte| byte & mask != 0))
}
