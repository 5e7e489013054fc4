//! A verifier of the receipts of epoch 0, written from docs/use/receipts.md. It uses none of this project's crates.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use ed25519_dalek::{Signature, Verifier, VerifyingKey};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

fn hash(domain: &str, data: &[u8]) -> Vec<u8> {
    Sha256::digest([&(domain.len() as u64).to_le_bytes(), domain.as_bytes(), data].concat()).to_vec()
}

fn take<'a>(input: &mut &'a [u8], count: usize) -> &'a [u8] {
    input.split_off(..count).unwrap()
}

fn number(input: &mut &[u8], bytes: usize) -> usize {
    take(input, bytes).iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte))
}

fn string<'a>(input: &mut &'a [u8]) -> &'a [u8] {
    let length = number(input, 8);
    take(input, length)
}

fn is_signed(key: &[u8], digest: &[u8], signature: &[u8]) -> bool {
    VerifyingKey::try_from(key).unwrap().verify(digest, &Signature::from_slice(signature).unwrap()).is_ok()
}

/// The sequence number and the results, if the receipt is valid for this cluster id and these replicas' signing keys.
pub fn verify(text: &str, cluster: &[u8], keys: &[Vec<u8>]) -> Option<(usize, Vec<Vec<u8>>)> {
    let bytes = STANDARD_NO_PAD.decode(text.lines().filter(|line| !line.starts_with('-')).collect::<String>()).ok()?;
    let input = &mut bytes.strip_prefix(b"pbft receipt 1\n")?.strip_prefix(cluster)?;
    let digest = |kind: u8, body: &[u8]| hash("pbft signature", &[&[1, 0], cluster, &[0; 8], &[kind], body].concat());
    let (epoch, request, client_signature, sequence) = (number(input, 8), string(input), take(input, 64), take(input, 8));
    let from_results = *input;
    let results: Vec<Vec<u8>> = (0..number(input, 8)).map(|_| string(input).to_vec()).collect();
    let results_digest = hash("pbft results", &from_results[..from_results.len() - input.len()]);
    let mut signers = BTreeSet::new();
    for _ in 0..number(input, 8) {
        let (id, signature) = (take(input, 4), take(input, 64));
        let attestation = [&request[..40], &digest(1, request), sequence, &results_digest, id].concat();
        (is_signed(keys.get(number(&mut &*id, 4))?, &digest(9, &attestation), signature) && signers.insert(id)).then_some(())?;
    }
    let is_valid = epoch == 0 && *input == [0; 8] && is_signed(&request[..32], &digest(1, request), client_signature);
    (is_valid && signers.len() > (keys.len() - 1) / 3).then(|| (number(&mut &*sequence, 8), results))
}
