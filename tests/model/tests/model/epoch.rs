//! One replica switches epochs (R22). Each search is exhaustive for its inputs, with one crash at any point.

use pbft_model::Driver;
use pbft_model::epoch::Input::*;
use pbft_model::epoch::properties::*;
use pbft_model::epoch::{EpochEvent, EpochModel, Input, Role};

/// Reached by every search in which a peer's hand-off may arrive.
const ALWAYS_REACHED: [&str; 3] = [SWITCHES_ON_PEERS_HAND_OFF, CRASH_UNDOES_SWITCH, RESTARTS_AFTER_SWITCH];

fn assert_safe(model: EpochModel, reached: &[&str], states: usize) {
    let outcome = model.explore();
    println!("{} states, {:.1?}", outcome.states, outcome.took);
    outcome.assert_safe(&[&ALWAYS_REACHED, reached].concat());
    assert_eq!(outcome.states, states);
}

/// A replica that stays. It may also receive the hand-off, forgeries, recovery responses and the new epoch's first proposal.
fn stayer(inputs: &[Input]) -> EpochModel {
    EpochModel::new(Role::Stays, Driver::Sound, &[&[HandOff, Forgeries, RecoveryResponses, FirstProposed], inputs].concat())
}

fn violations(driver: Driver) -> Vec<&'static str> {
    let inputs = [HandOff, RecoveryResponses, FirstProposed, ConflictProposed];
    EpochModel::new(Role::Stays, driver, &inputs).explore().violated.into_keys().collect()
}

#[test]
fn r22_a_removed_replica_retires_and_never_votes_in_the_new_epoch() {
    let reached = [SWITCHES_ON_OWN_HAND_OFF, SWITCHES_WITHOUT_LAST_BATCH, VOID_BATCH_SKIPPED];
    assert_safe(EpochModel::new(Role::Leaves, Driver::Sound, &Input::ALL), &reached, 31_333);
}

#[test]
#[ignore = "a long search"]
fn r22_the_new_epoch_replaces_a_batch_committed_beyond_the_end() {
    let reached =
        [SWITCHES_ON_OWN_HAND_OFF, SWITCHES_WITHOUT_LAST_BATCH, VOID_BATCH_SKIPPED, VOTES_IN_NEW_EPOCH, EXECUTES_IN_NEW_EPOCH];
    assert_safe(stayer(&[ChangeCommitted, VoidCommitted, CheckpointVotes, FirstCommitted]), &reached, 27_615);
}

#[test]
fn r22_a_replica_never_votes_in_the_old_epoch_after_the_switch() {
    assert_safe(stayer(&[ChangeCommitted, VoidProposed]), &[SWITCHES_WITHOUT_LAST_BATCH, VOTES_IN_NEW_EPOCH], 4_861);
}

#[test]
#[ignore = "a long search"]
fn r22_a_replica_keeps_its_first_votes_under_an_equivocating_primary() {
    let reached = [SWITCHES_WITHOUT_LAST_BATCH, VOTES_IN_NEW_EPOCH];
    assert_safe(stayer(&[ConflictProposed, FirstPrepared, FirstCommitted]), &reached, 28_428);
}

#[test]
fn the_checker_catches_a_vote_sent_before_the_hand_off_is_durable() {
    assert_eq!(violations(Driver::SendsBeforePersisting), [HAND_OFF_FIRST, ONE_VOTE]);
}

#[test]
fn the_checker_catches_a_crash_that_loses_votes_of_the_new_epoch() {
    assert_eq!(violations(Driver::LosesVotes), [ONE_VOTE]);
}

#[test]
#[ignore = "a deeper search"]
fn r22_every_input_of_the_old_epoch_with_a_commit_in_the_new_one() {
    let reached =
        [SWITCHES_ON_OWN_HAND_OFF, SWITCHES_WITHOUT_LAST_BATCH, VOID_BATCH_SKIPPED, VOTES_IN_NEW_EPOCH, EXECUTES_IN_NEW_EPOCH];
    assert_safe(stayer(&[ChangeCommitted, VoidProposed, VoidCommitted, CheckpointVotes, FirstCommitted]), &reached, 151_026);
}

#[test]
#[ignore = "a deeper search"]
fn r22_every_input_of_the_new_epoch_after_a_stable_last_checkpoint() {
    use EpochEvent::{Deliver, Durable, Execute};
    let prefix = [Deliver(ChangeCommitted), Execute, Durable, Durable, Deliver(CheckpointVotes), Execute];
    let model = stayer(&[ConflictProposed, FirstPrepared, FirstCommitted]).after(&prefix);
    assert_safe(model, &[SWITCHES_ON_OWN_HAND_OFF, VOTES_IN_NEW_EPOCH, EXECUTES_IN_NEW_EPOCH], 67_635);
}
