//! Tests that a receipt verifies only as it was signed (R27).

use crate::signed::{authenticator, genesis, key};
use pbft_crypto::Signature;
use pbft_message::*;
use std::sync::Arc;

fn request(timestamp: u64) -> Signed<Request> {
    let request =
        Request { client: ClientId(key(200).public()), timestamp: Timestamp(timestamp), operations: Blobs::new(&[b"get"]) };
    authenticator().sign_request(request, &key(200))
}

fn sign(receipt: &Receipt, replica: u32, domain: Domain, signer: u64) -> (ReplicaId, Signature) {
    let replica = ReplicaId(replica);
    (replica, Signer::new(replica, domain, key(signer)).sign(receipt.attestation(replica)).signature())
}

fn receipt(timestamp: u64) -> Receipt {
    let domain = *authenticator().domain();
    let unsigned = Receipt {
        cluster: domain.cluster,
        epoch: Epoch(0),
        request: request(timestamp),
        sequence: SequenceNumber(7),
        results: Blobs::new(&[b"blue"]),
        signatures: vec![],
        hand_offs: vec![],
    };
    Receipt { signatures: vec![sign(&unsigned, 1, domain, 1), sign(&unsigned, 3, domain, 3)], ..unsigned }
}

fn refusal(receipt: Receipt) -> InvalidReceipt {
    receipt.verify(genesis(), Epoch(0)).unwrap_err()
}

#[test]
fn r27_a_receipt_survives_its_text_form_and_no_changed_bit() {
    let receipt = receipt(1);
    assert_eq!(Receipt::all_from_text(&receipt.to_text()).unwrap(), std::slice::from_ref(&receipt));
    assert_eq!(receipt.clone().verify(genesis(), Epoch(0)).unwrap().into_inner(), receipt);
    let bytes = codec::encode(&receipt);
    for bit in 0..bytes.len() * 8 {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(codec::decode::<Receipt>(&changed).ok().is_none_or(|one| one.verify(genesis(), Epoch(0)).is_err()), "bit {bit}");
    }
}

#[test]
fn r27_each_forgery_is_refused_with_its_reason() {
    let (good, other, domain, epoch) = (receipt(1), receipt(2), *authenticator().domain(), Epoch(0));
    let bad_signature = |replica| InvalidReceipt::BadSignature { replica: ReplicaId(replica), epoch };
    let with_second = |second| refusal(Receipt { signatures: vec![good.signatures[0], second], ..good.clone() });
    assert_eq!(refusal(Receipt { results: Blobs::new(&[b"red"]), ..good.clone() }), bad_signature(1));
    assert_eq!(refusal(Receipt { sequence: SequenceNumber(8), ..good.clone() }), bad_signature(1));
    assert_eq!(refusal(Receipt { request: other.request.clone(), ..good.clone() }), bad_signature(1));
    assert_eq!(with_second(other.signatures[1]), bad_signature(3), "a signature of another request");
    assert_eq!(with_second(sign(&good, 3, domain, 50)), bad_signature(3), "a foreign key");
    assert_eq!(with_second(sign(&good, 3, Domain { epoch: Epoch(1), ..domain }, 3)), bad_signature(3), "another epoch");
    let mut elsewhere = Genesis::clone(&genesis());
    elsewhere.name = "other".into();
    assert_eq!(with_second(sign(&good, 3, Domain { cluster: elsewhere.cluster_id(), epoch }, 3)), bad_signature(3));
    assert_eq!(with_second(good.signatures[0]), InvalidReceipt::RepeatedSigner(ReplicaId(1)));
    assert_eq!(with_second(sign(&good, 4, domain, 4)), InvalidReceipt::UnknownSigner { replica: ReplicaId(4), epoch });
    let alone = Receipt { signatures: vec![good.signatures[0]], ..good.clone() };
    assert_eq!(refusal(alone), InvalidReceipt::TooFewSigners { found: 1, required: 2 });
    assert_eq!(refusal(Receipt { epoch: Epoch(1), ..good.clone() }), InvalidReceipt::WrongHandOffs { epoch: Epoch(1), found: 0 });
    let stolen = authenticator().sign_request((*good.request).clone(), &key(50));
    assert_eq!(refusal(Receipt { request: stolen, ..good.clone() }), InvalidReceipt::BadRequestSignature);
    assert_eq!(good.clone().verify(genesis(), Epoch(1)), Err(InvalidReceipt::OldEpoch { epoch, min_epoch: Epoch(1) }));
    let expected = elsewhere.cluster_id();
    assert_eq!(good.verify(Arc::new(elsewhere), epoch), Err(InvalidReceipt::OtherCluster { named: domain.cluster, expected }));
}
