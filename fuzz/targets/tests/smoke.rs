//! Runs every target over its corpus, mutations of it and random bytes, all from fixed seeds. This keeps the targets working
//! between real fuzzing runs (see `fuzz/README.md`). Only a tenth of the mutations run unless `PBFT_TEST_FULL` is set.

#![allow(clippy::arithmetic_side_effects, clippy::indexing_slicing, clippy::unwrap_used)]

use pbft_admin::changes::{Proposal, Subject};
use pbft_crypto::seeded::Rng;
use pbft_fuzz_targets as targets;
use pbft_message::{ClusterAction, ClusterOperation, SignedChange};
use std::fs;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Serialises the tests, because the targets measure the memory of the whole process.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

#[test]
fn a_message_verifies_the_same_alone_and_in_a_batch() {
    smoke("authenticate", 1500);
}

#[test]
fn a_certificate_is_valid_exactly_if_a_quorum_signed_it() {
    smoke("certificates", 1500);
}

#[test]
fn an_accepted_configuration_survives_a_round_trip() {
    smoke("config", 1500);
}

#[test]
fn decoding_is_canonical_and_bounded_in_memory() {
    smoke("decode", 4000);
}

#[test]
fn no_route_proxy_or_tunnel_confuses_its_parser() {
    smoke("tunnels", 4000);
}

#[test]
fn frames_are_found_however_the_stream_is_split() {
    smoke("frames", 4000);
}

#[test]
fn a_damaged_journal_recovers_a_prefix_of_its_records() {
    smoke("journal_damage", 1000);
}

#[test]
fn a_forged_journal_opens_without_panic_in_bounded_memory() {
    smoke("journal_forgery", 4000);
}

#[test]
fn a_replica_never_contradicts_its_votes() {
    smoke("replica", 200);
}

/// Mutations of bytes seldom leave a run's path, so this puts a random event before half of its events.
#[test]
fn no_signed_message_or_rolled_back_journal_trips_an_assertion_of_the_rules() {
    let _one = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let corpus = corpus("replica");
    for seed in 0..scaled(400) {
        let mut rng = Rng::new(seed);
        let (id, events) = corpus[rng.index(corpus.len())].split_at(1);
        let mut input = id.to_vec();
        for event in events.chunks(4).cycle().take(64) {
            if rng.index(2) == 0 {
                input.extend(random_bytes(&mut rng, 4));
            }
            input.extend(event);
        }
        let _guard = PrintOnPanic(&input);
        targets::replica::run(&input);
    }
}

#[test]
fn single_and_batch_verification_agree() {
    smoke("signatures", 1500);
}

#[test]
fn a_damaged_snapshot_is_never_loaded() {
    smoke("snapshots", 1000);
}

#[test]
fn only_the_certified_state_is_installed_and_lies_only_delay() {
    smoke("transfer", 700);
}

#[test]
fn a_new_view_is_valid_exactly_by_the_rules() {
    smoke("view_changes", 400);
}

#[test]
fn a_refused_command_changes_nothing_and_a_restored_store_answers_alike() {
    smoke("commands", 300);
}

#[test]
fn the_gateway_finds_messages_however_the_body_is_split() {
    smoke("gateway_framing", 4000);
}

#[test]
fn a_forged_hand_off_never_extends_the_chain() {
    smoke("hand_offs", 700);
}

#[test]
fn no_line_of_a_program_breaks_the_limits_of_its_state() {
    smoke("program_lines", 4000);
}

#[test]
fn an_edited_proposal_is_never_approved() {
    smoke("proposals", 1500);
}

#[test]
fn a_forged_receipt_never_verifies() {
    smoke("receipts", 700);
}

#[test]
fn the_corpus_has_a_change_of_an_organisation_as_an_operation_and_as_a_proposal() {
    let _one = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let change = targets::epochs::change_of_organisation();
    let action = ClusterAction::Change(Box::new(SignedChange { change: change.clone(), approvals: Vec::new() }));
    assert!(corpus("decode").contains(&ClusterOperation::Apply { action, ready: Vec::new() }.encode()));
    let subject = Subject::Change(change);
    let has_subject = |file: &Vec<u8>| Proposal::parse(&String::from_utf8_lossy(file)).is_ok_and(|found| found.subject == subject);
    assert!(corpus("proposals").iter().any(has_subject));
}

#[test]
fn every_target_has_a_test_here_a_corpus_and_a_binary() {
    let smoke = include_str!("smoke.rs");
    for (name, _) in targets::TARGETS {
        assert!(smoke.contains(&format!("smoke(\"{name}\"")), "{name} has no test here");
        assert!(!corpus(name).is_empty(), "{name} has no corpus");
        let binary = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../fuzz_targets/{name}.rs"));
        assert!(binary.exists(), "{name} has no binary");
    }
}

fn smoke(name: &str, iterations: u64) {
    let _one = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let (_, run) = targets::TARGETS.into_iter().find(|(target, _)| *target == name).unwrap();
    let corpus = corpus(name);
    let inputs = corpus.iter().cloned().chain((0..scaled(iterations)).map(|seed| mutated(&corpus, seed)));
    for input in inputs {
        let guard = PrintOnPanic(&input);
        run(&input);
        drop(guard);
    }
}

fn scaled(iterations: u64) -> u64 {
    if std::env::var_os("PBFT_TEST_FULL").is_some() { iterations } else { iterations / 10 }
}

/// Prints the input if the target panics, so that it can be added to the corpus.
struct PrintOnPanic<'a>(&'a [u8]);

impl Drop for PrintOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let hex: String = self.0.iter().map(|byte| format!("{byte:02x}")).collect();
            eprintln!("failing input in hexadecimal (convert it to a file with xxd -r -p): {hex}");
        }
    }
}

fn corpus(name: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(name);
    let mut files: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).unwrap()).collect()
}

fn random_bytes(rng: &mut Rng, length: usize) -> Vec<u8> {
    (0..length).map(|_| rng.next_u64() as u8).collect()
}

fn mutated(corpus: &[Vec<u8>], seed: u64) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    if rng.index(8) == 0 {
        let length = rng.index(400);
        return random_bytes(&mut rng, length);
    }
    let mut bytes = corpus[rng.index(corpus.len())].clone();
    for _ in 0..=rng.index(4) {
        mutate(&mut bytes, corpus, &mut rng);
    }
    bytes
}

fn mutate(bytes: &mut Vec<u8>, corpus: &[Vec<u8>], rng: &mut Rng) {
    let offset = rng.index(bytes.len());
    match rng.index(7) {
        0 if !bytes.is_empty() => bytes[offset] ^= 1 << rng.index(8),
        1 if !bytes.is_empty() => bytes[offset] = [0, 1, 0x7f, 0x80, 0xff, rng.next_u64() as u8][rng.index(6)],
        2 => bytes.truncate(offset),
        3 => {
            let inserted = rng.index(12);
            let inserted = random_bytes(rng, inserted);
            bytes.splice(offset..offset, inserted);
        }
        4 => {
            let end = (offset + rng.index(40)).min(bytes.len());
            bytes.drain(offset..end);
        }
        5 => {
            let end = (offset + rng.index(40)).min(bytes.len());
            let repeated = bytes[offset..end].to_vec();
            bytes.splice(offset..offset, repeated);
        }
        _ => {
            let other = &corpus[rng.index(corpus.len())];
            bytes.truncate(offset);
            bytes.extend_from_slice(&other[rng.index(other.len())..]);
        }
    }
}
