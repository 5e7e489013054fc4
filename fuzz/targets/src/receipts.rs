//! Fuzzes receipts (R27). One verifies if and only if f + 1 distinct replicas of its epoch, and nobody else, signed it.

use crate::cluster::cluster;
use crate::epochs::{LAST_EPOCH, Signatory, assert_genuine, chain};
use crate::input::Input;
use pbft_message::{Blobs, Epoch, Receipt, SequenceNumber, codec};
use std::collections::BTreeSet;
use std::slice;

pub fn run(data: &[u8]) {
    let mut input = Input(data);
    match input.byte() % 4 {
        0 => Receipt::all_from_text(&String::from_utf8_lossy(input.0)).into_iter().flatten().for_each(check),
        1 => codec::decode(input.0).into_iter().for_each(check),
        2 => {
            let mut bytes = codec::encode(&genuine(epoch(&mut input)));
            while !input.is_empty() {
                input.damage(&mut bytes);
            }
            codec::decode(&bytes).into_iter().for_each(check);
        }
        _ => signed(&mut input),
    }
}

fn epoch(input: &mut Input<'_>) -> Epoch {
    Epoch(u64::from(input.byte()) % (LAST_EPOCH + 1))
}

fn receipt(epoch: Epoch, signatories: &[Signatory]) -> Receipt {
    let unsigned = Receipt {
        cluster: chain().cluster_id(),
        epoch,
        request: cluster().request(0, 1, 9),
        sequence: SequenceNumber(3),
        results: Blobs::new(&[b"result"]),
        signatures: Vec::new(),
        hand_offs: chain().up_to(epoch).expect("an epoch of the chain").hand_offs().to_vec(),
    };
    let sign = |one: &Signatory| (one.replica, one.signer().sign(unsigned.attestation(one.replica)).signature());
    Receipt { signatures: signatories.iter().map(sign).collect(), ..unsigned }
}

/// The receipt that replicas 1 and 3 signed in `epoch`.
pub fn genuine(epoch: Epoch) -> Receipt {
    receipt(epoch, &[1, 3].map(|replica| Signatory::member(replica, epoch)))
}

/// The fuzzer cannot sign, so a receipt that verifies must be a genuine one, with its signatures in any order.
fn check(mut receipt: Receipt) {
    assert_eq!(Receipt::all_from_text(&receipt.to_text()).as_deref(), Ok(slice::from_ref(&receipt)));
    if receipt.clone().verify(cluster().genesis.clone(), Epoch(0)).is_ok() {
        assert_genuine(&receipt.hand_offs);
        receipt.signatures.sort_by_key(|(replica, _)| *replica);
        assert_eq!(Receipt { hand_offs: receipt.hand_offs.clone(), ..genuine(receipt.epoch) }, receipt, "a forgery verifies");
    }
}

/// Signs a receipt with chosen keys, and compares the verdict with the rule.
fn signed(input: &mut Input<'_>) {
    let (epoch, min_epoch) = (epoch(input), epoch(input));
    let signatories = Signatory::choose(input, epoch);
    let members: BTreeSet<_> = signatories.iter().filter(|one| one.is_member(epoch)).map(|one| one.replica).collect();
    let is_valid = epoch >= min_epoch && members.len() == signatories.len() && members.len() >= 2;
    let verdict = receipt(epoch, &signatories).verify(cluster().genesis.clone(), min_epoch);
    assert_eq!(verdict.is_ok(), is_valid, "{signatories:?} in {epoch:?} gave {:?}", verdict.err());
}

/// Genuine receipts as text, encoded and with damage; valid choices of signers; and one with a retired key.
pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        [vec![0], genuine(Epoch(0)).to_text().into_bytes()].concat(),
        [vec![1], codec::encode(&genuine(Epoch(0)))].concat(),
        [vec![1], codec::encode(&genuine(Epoch(2)))].concat(),
        vec![2, 0, 100, 0, 1],
        vec![2, 3, 100, 2, 1],
        vec![3, 0, 0, 2, 0, 0, 1, 0],
        vec![3, 2, 2, 3, 3, 0, 0, 0, 2, 0],
        vec![3, 2, 0, 2, 1, 0, 3, 6, 3],
    ]
}
