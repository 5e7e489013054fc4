//! Tests of strategies that falsify votes, checkpoints, certificates and evidence.

use crate::world::{Liar, World, digest, id, setup, status};
use pbft_byzantine::Strategy;
use pbft_message::*;
use std::collections::BTreeSet;

/// A backup of view 0.
const OWN: ReplicaId = ReplicaId(1);

#[test]
fn a_double_voter_invents_a_second_digest() {
    let (world, mut liar) = setup(4, Strategy::DoubleVote, OWN);
    for vote in [world.prepare(0, 1, digest("one"), OWN), world.commit(0, 1, digest("one"), OWN)] {
        let sent = liar.sends_to(id(3), &vote);
        assert_eq!((sent.len(), &sent[0]), (2, &vote));
        assert_ne!(sent[1], vote);
        assert!(sent.iter().all(|message| world.verify(OWN, message).is_ok()));
    }
}

#[test]
fn a_double_voter_votes_for_both_proposals_of_a_lying_primary() {
    let (world, mut liar) = setup(4, Strategy::DoubleVote, OWN);
    let (batch, other) = (world.batch(&[0]), world.batch(&[1]));
    let votes = |digest| [world.prepare(0, 1, digest, OWN), world.commit(0, 1, digest, OWN)];
    let ([prepare, commit], [second_prepare, second_commit]) = (votes(batch.digest()), votes(other.digest()));
    assert_eq!(liar.receives(id(0), &world.pre_prepare(0, 1, &batch)), []);
    liar.sends_to(id(2), &prepare);
    let all = liar.receives(id(3), &world.prepare(0, 1, other.digest(), id(3)));
    let expected = [0, 2, 3].map(|to| [(id(to), second_prepare.clone()), (id(to), second_commit.clone())]);
    assert_eq!(all, expected.concat());
    assert_eq!(liar.sends_to(id(2), &prepare), [prepare.clone(), second_prepare.clone()]);
    assert_eq!(liar.sends_to(id(3), &prepare), [second_prepare, prepare]);
    assert_eq!(liar.sends_to(id(3), &commit), [second_commit, commit]);
    let third = liar.receives(id(3), &world.prepare(0, 1, digest("third"), id(3)));
    assert_eq!(third, [], "a third proposal is ignored");
}

#[test]
fn a_double_voter_ignores_a_digest_that_the_primary_did_not_sign() {
    let (world, mut liar) = setup(4, Strategy::DoubleVote, OWN);
    liar.sends_to(id(2), &world.prepare(0, 1, digest("one"), OWN));
    liar.receives(id(0), &world.pre_prepare(0, 1, &world.batch(&[0])));
    let Message::Prepare { pre_prepare, .. } = world.prepare(0, 1, digest("one"), id(3)) else { unreachable!() };
    let Message::Prepare { prepare, .. } = world.prepare(0, 1, digest("invented"), id(3)) else { unreachable!() };
    assert_eq!(liar.receives(id(3), &Message::Prepare { prepare, pre_prepare }), []);
}

#[test]
fn checkpoint_liars_sign_the_same_false_digests_for_current_and_future_checkpoints() {
    let world = World::of(7);
    let sent = |own: ReplicaId| {
        let sent = Liar::new(&world, Strategy::CheckpointLiar, own).sends_to(id(0), &world.checkpoint(8, digest("state"), own));
        let sent = sent.into_iter().map(|message| match world.verify(own, &message).unwrap() {
            VerifiedMessage::Checkpoint(checkpoint) => (checkpoint.sequence.0, checkpoint.digest),
            other => panic!("{other:?} is not a checkpoint"),
        });
        sent.collect::<Vec<_>>()
    };
    let lies = sent(id(1));
    assert_eq!(lies.iter().map(|(sequence, _)| *sequence).collect::<Vec<_>>(), [8, 12, 28, u64::MAX - 3, 8]);
    let true_ones = lies.iter().filter(|(_, state)| *state == digest("state"));
    assert!(true_ones.eq(lies.last()), "the truth comes last, at every other checkpoint");
    assert_eq!(lies, sent(id(2)));
}

#[test]
fn a_small_scope_mutator_alters_one_field_of_some_votes() {
    let (world, mut liar) = setup(4, Strategy::SmallScopeMutator, OWN);
    let vote = world.prepare(2, 5, digest("one"), OWN);
    let fields = |message: &Message| match message {
        Message::Prepare { prepare, .. } => **prepare,
        other => panic!("{other:?} is not a prepare"),
    };
    let honest = fields(&vote);
    let (mut altered, mut refused) = ([0; 4], 0);
    for _ in 0..800 {
        let [sent] = &liar.sends_to(id(2), &vote)[..] else { panic!("one message becomes one") };
        let lie = fields(sent);
        let differs =
            [lie.view != honest.view, lie.sequence != honest.sequence, lie.digest != honest.digest, lie.replica != honest.replica];
        let count = differs.iter().filter(|differs| **differs).count();
        assert!(count <= 1 && lie.view.0.abs_diff(2) <= 1 && lie.sequence.0.abs_diff(5) <= 1);
        differs.iter().zip(&mut altered).for_each(|(differs, count)| *count += usize::from(*differs));
        refused += usize::from(world.verify(OWN, sent).is_err());
    }
    assert!(altered.iter().all(|count| *count > 5), "{altered:?}");
    assert!((50..150).contains(&altered.iter().sum::<usize>()), "{altered:?}");
    // Only some mutations are refused: a changed sender, and view 1, where this replica is the primary and may not prepare.
    assert!(refused >= altered[3] && refused < altered.iter().sum());
}

#[test]
fn r06_no_certificate_of_a_certificate_forger_is_valid() {
    let (world, mut liar) = setup(4, Strategy::CertificateForger, OWN);
    let batch = world.batch(&[0]);
    let prepare = |backup| world.prepare(0, 1, batch.digest(), id(backup));
    // The forgery must be rejected for its signatures and for nothing else.
    let proves_nothing =
        |message: &Message| matches!(world.verify(OWN, message), Err(Invalid::BadSignature | Invalid::BadCertificate));
    assert_eq!(liar.receives(id(0), &world.pre_prepare(0, 1, &batch)), []);
    assert_eq!(liar.receives(id(2), &prepare(2)), []);
    // A prepare for another proposal, whose body is unknown, has no effect.
    assert_eq!(liar.receives(id(3), &world.prepare(0, 2, digest("unknown"), id(3))), []);
    let in_time = liar.receives(id(3), &prepare(3));
    assert_eq!(in_time.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [id(0), id(2), id(3)]);
    assert!(in_time.iter().all(|(_, message)| message.name() == "committed" && proves_nothing(message)), "{in_time:?}");
    let (mut kinds, mut repeated) = (BTreeSet::new(), 0);
    for executed in 0..60 {
        let sent = liar.sends_to(id(3), &status(0, executed));
        assert_eq!((sent.len(), &sent[0]), (2, &status(0, executed)));
        assert!(proves_nothing(&sent[1]), "{:?}", sent[1]);
        let (kind, signers) = match &sent[1] {
            Message::Committed { certificate, .. } => ((0, certificate.digest == NULL_DIGEST), &certificate.commits),
            Message::Stable(certificate) => ((1, false), &certificate.checkpoints),
            other => panic!("{other:?} is not a certificate"),
        };
        repeated += usize::from(signers.len() > 1 && signers.iter().all(|(signer, _)| *signer == OWN));
        kinds.insert((kind, signers.len()));
    }
    assert_eq!(kinds, BTreeSet::from([((0, true), 1), ((0, true), 3), ((0, false), 3), ((1, false), 3)]));
    assert!((5..40).contains(&repeated), "{repeated} of 60 name the liar alone");
}

#[test]
fn r01_a_bad_signer_corrupts_half_of_its_signatures() {
    let world = World::of(4);
    let honest = [
        world.prepare(0, 1, digest("one"), OWN),
        world.commit(0, 1, digest("one"), OWN),
        world.checkpoint(8, digest("state"), OWN),
        Message::ViewChange(world.view_change(2, None, &[1, 2], OWN)),
        world.pre_prepare(1, 1, &world.batch(&[0])),
        Message::Request(world.request(0, 1)),
    ];
    for message in honest {
        let mut liar = Liar::new(&world, Strategy::BadSigner, OWN);
        let sent: Vec<Message> = (0..40).flat_map(|_| liar.sends_to(id(3), &message)).collect();
        let (good, bad): (Vec<_>, Vec<_>) = sent.into_iter().partition(|sent| *sent == message);
        assert!(good.len() > 10 && bad.len() > 10, "{} and {}", good.len(), bad.len());
        let count = |reason: Invalid| bad.iter().filter(|bad| world.verify(OWN, bad).err().as_ref() == Some(&reason)).count();
        let renamed = count(Invalid::NotTheSender);
        assert_eq!(renamed > 0, matches!(message, Message::Prepare { .. } | Message::Commit(_)));
        assert_eq!(count(Invalid::BadSignature) + renamed, bad.len(), "{message:?}");
    }
    let suspicion = Message::Suspect { view: View(0) };
    assert_eq!(Liar::new(&world, Strategy::BadSigner, OWN).sends_to(id(3), &suspicion), [suspicion]);
}

#[test]
fn r17_a_false_witness_sends_only_invalid_evidence_and_forged_votes() {
    let (world, mut liar) = setup(4, Strategy::FalseWitness, OWN);
    let honest = |sender| world.view_change(2, None, &[1, 2], id(sender));
    for sequence in [1, 2] {
        liar.receives(id(0), &world.pre_prepare(0, sequence, &world.batch(&[sequence])));
        liar.receives(id(2), &world.prepare(0, sequence, digest("one"), id(2)));
        liar.receives(id(2), &world.commit(0, sequence, digest("one"), id(2)));
    }
    for sender in [0, 2, 3] {
        liar.receives(id(sender), &Message::ViewChange(honest(sender)));
    }
    liar.receives(id(2), &world.new_view(2, vec![honest(0), honest(2), honest(3)]));
    let (mut kinds, mut invented, mut stale) = (BTreeSet::new(), 0, 0);
    for number in 0..200 {
        for message in liar.sends_to(id(3), &status(0, number)).into_iter().skip(1) {
            assert!(world.verify(OWN, &message).is_err(), "{message:?}");
            let Message::Evidence(evidence) = message else { panic!("{message:?} is not evidence") };
            kinds.insert(evidence.kind());
        }
        let response = Message::Witness(Box::new(RecoveryResponse { asked: number, votes: Votes::default() }));
        for message in liar.sends_to(id(3), &response) {
            let Message::Witness(sent) = message else { panic!("expected a recovery response") };
            let own = sent.votes.commit.as_ref().filter(|commit| commit.replica == id(3));
            assert!(own.is_none() || world.verify(OWN, &Message::Witness(sent.clone())).is_err());
            invented += usize::from(own.is_some());
            stale += usize::from(sent.asked + 1 == number);
        }
    }
    assert_eq!((kinds.len(), stale), (8, 199), "{kinds:?}");
    assert!(invented > 25, "{invented}");
}

#[test]
fn a_vote_withholder_sends_every_third_prepare_to_one_peer_and_no_commit() {
    let (world, mut liar) = setup(4, Strategy::VoteWithholder, id(3));
    let mut receivers = |message: Message| (0..3).filter(|to| !liar.sends_to(id(*to), &message).is_empty()).count();
    assert_eq!([1, 2, 3].map(|sequence| receivers(world.prepare(0, sequence, digest("batch"), id(3)))), [3, 3, 1]);
    assert_eq!(receivers(world.commit(0, 1, digest("batch"), id(3))), 0);
}
