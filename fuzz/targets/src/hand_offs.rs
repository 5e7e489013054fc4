//! Fuzzes hand-offs (R22). One extends the chain if and only if its epoch's operators and a quorum of its replicas signed it.

use crate::epochs::{LAST_EPOCH, Signatory, assert_genuine, chain, hand_off, operators};
use crate::input::Input;
use pbft_message::{Amendment, Chain, Epoch, HandOff, codec};

pub fn run(data: &[u8]) {
    let mut input = Input(data);
    let kind = input.byte() % 3;
    let known = chain().up_to(Epoch(u64::from(input.byte()) % (LAST_EPOCH + 1))).expect("an epoch of the chain");
    match kind {
        0 => extend(&known, input.0),
        1 => {
            let mut bytes = codec::encode(&chain().hand_offs());
            while !input.is_empty() {
                input.damage(&mut bytes);
            }
            extend(&known, &bytes);
        }
        _ => signed(&known, &mut input),
    }
}

/// The fuzzer cannot sign, so whatever is accepted must be part of the genuine chain.
fn extend(known: &Chain, bytes: &[u8]) {
    let Ok(hand_offs) = codec::decode::<Vec<HandOff>>(bytes) else { return };
    match known.extend(&hand_offs) {
        Ok(extended) => {
            assert_genuine(extended.hand_offs());
            assert!(extended.epoch() >= known.epoch(), "the chain became shorter");
            assert_eq!(chain().up_to(extended.epoch()), Some(extended));
        }
        Err(error) => assert!(!chain().hand_offs().starts_with(&hand_offs), "genuine hand-offs were refused: {error}"),
    }
}

/// Signs a valid amendment with chosen keys, and compares the verdict with the rule.
fn signed(known: &Chain, input: &mut Input<'_>) {
    let epoch = known.epoch();
    let mut keys: Vec<u64> = (0..input.below(4)).map(|_| [400, 402, 404][input.below(3)]).collect();
    let signatories = Signatory::choose(input, epoch);
    let extended = known.extend(&[hand_off(known, Amendment::Quota { bytes: 1 << 30 }, &keys, &signatories)]);
    keys.sort_unstable();
    let is_certified = signatories.len() == 3
        && signatories.iter().all(|signatory| signatory.is_member(epoch))
        && signatories.is_sorted_by(|first, second| first.replica < second.replica);
    assert_eq!(extended.is_ok(), keys == operators(epoch) && is_certified, "{keys:?} and {signatories:?} gave {extended:?}");
}

/// The genuine chain, encoded and with damage; valid choices of signers; and one with a retired key.
pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        [vec![0, 0], codec::encode(&chain().hand_offs())].concat(),
        [vec![0, 2], codec::encode(&chain().since(Epoch(1)))].concat(),
        vec![1, 0, 200, 0, 1],
        vec![1, 1, 200, 3, 1],
        vec![2, 0, 1, 0, 3, 0, 0, 1, 0, 2, 0],
        vec![2, 1, 2, 1, 0, 3, 0, 0, 2, 0, 3, 0],
        vec![2, 3, 2, 0, 1, 3, 1, 0, 2, 0, 3, 0],
        vec![2, 2, 2, 0, 1, 3, 1, 0, 2, 0, 3, 6, 3],
    ]
}
