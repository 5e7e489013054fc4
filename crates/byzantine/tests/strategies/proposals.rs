//! Tests of strategies that alter a primary's proposals.

use crate::world::{Liar, World, digest, id, setup, status};
use pbft_byzantine::{Context, Lie, Strategy};
use pbft_crypto::Digest;
use pbft_message::*;
use std::collections::BTreeSet;
use std::time::Duration;

/// Replica 0, primary of view 0.
const PRIMARY: ReplicaId = ReplicaId(0);
const HEARTBEAT: Message = Message::Heartbeat { view: View(0), counter: 1 };

/// The header and body of a proposal that passes the authenticator.
fn valid(world: &World, message: &Message) -> (PrePrepare, Proposal) {
    match world.verify(PRIMARY, message).unwrap() {
        VerifiedMessage::PrePrepare { header, body } => (**header, body),
        other => panic!("{other:?} is not a proposal"),
    }
}

fn requests(proposal: &Proposal) -> Vec<ClientId> {
    match proposal {
        Proposal::Valid(batch) => batch.requests().iter().map(|request| request.client).collect(),
        Proposal::Null => Vec::new(),
        Proposal::Invalid(_) => panic!("the batch is invalid"),
    }
}

#[test]
fn an_equivocator_proposes_two_valid_batches_and_votes_for_both() {
    let (world, mut liar) = setup(4, Strategy::Equivocate, PRIMARY);
    let proposal = world.pre_prepare(0, 1, &world.batch(&[0, 1]));
    assert_eq!(liar.sends_to(id(2), &proposal), std::slice::from_ref(&proposal));
    let sent = liar.sends_to(id(1), &proposal);
    assert_eq!(sent, liar.sends_to(id(3), &proposal));
    let ((first, one), (second, other)) = (valid(&world, &proposal), valid(&world, &sent[0]));
    assert_eq!((first.view, first.sequence), (second.view, second.sequence));
    assert_ne!(first.digest, second.digest);
    assert_eq!(requests(&one), requests(&other));
    for (backup, digest) in [(2, first.digest), (3, second.digest)] {
        let answer = liar.receives(id(backup), &world.prepare(0, 1, digest, id(backup)));
        assert_eq!(answer, [(id(backup), world.commit(0, 1, digest, PRIMARY))]);
    }
}

#[test]
fn a_belated_primary_sends_one_backup_a_conflicting_proposal_after_execution() {
    let (world, mut liar) = setup(4, Strategy::Belated, PRIMARY);
    let proposal = world.pre_prepare(0, 1, &world.batch(&[0]));
    let others = world.others(PRIMARY);
    let (sent, left_out): (Vec<_>, Vec<_>) = others.into_iter().partition(|to| liar.sends_to(*to, &proposal) == [proposal.clone()]);
    assert_eq!((sent.len(), left_out.len()), (2, 1));
    assert_eq!(liar.sends_to(left_out[0], &world.pre_prepare(0, 2, &world.batch(&[1]))), []);
    assert_eq!(liar.receives(sent[0], &status(0, 1)), []);
    assert_eq!(liar.receives(left_out[0], &status(0, 0)), []);
    let late = liar.receives(left_out[0], &status(0, 1));
    assert_eq!((late.len(), late[0].0), (1, left_out[0]));
    let ((first, one), (second, other)) = (valid(&world, &proposal), valid(&world, &late[0].1));
    assert_eq!((first.view, first.sequence), (second.view, second.sequence));
    assert_ne!(first.digest, second.digest);
    assert_eq!(requests(&one), requests(&other));
    assert_eq!(liar.receives(left_out[0], &status(0, 1)), [], "it is sent only once");
}

#[test]
fn a_second_equivocator_votes_for_whatever_each_replica_prepared() {
    let (world, mut liar) = setup(7, Strategy::Equivocate, id(1));
    let (one, other) = (digest("one"), digest("other"));
    let own = world.prepare(0, 1, other, id(1));
    assert_eq!(liar.sends_to(id(2), &own), [], "it waits for what replica 2 prepared");
    assert_eq!(liar.sends_to(PRIMARY, &own), std::slice::from_ref(&own), "the primary prepares nothing");
    let received = world.prepare(0, 1, one, id(2));
    let answer = [(id(2), world.prepare(0, 1, one, id(1))), (id(2), world.commit(0, 1, one, id(1)))];
    assert_eq!(liar.receives(id(2), &received), answer);
    assert_eq!(liar.sends_to(id(2), &own), []);
    assert_eq!(liar.sends_to(id(2), &world.commit(0, 1, other, id(1))), []);
    let answers: Vec<_> = (0..9).flat_map(|_| liar.receives(id(2), &received)).collect();
    assert_eq!(answers.len(), 4, "the number of answers is limited");
}

#[test]
fn a_slow_primary_delays_proposals_but_not_heartbeats() {
    let (world, mut liar) = setup(4, Strategy::SlowPrimary, PRIMARY);
    let proposal = world.pre_prepare(0, 1, &world.batch(&[0]));
    assert_eq!(liar.sends_to(id(1), &proposal), []);
    liar.now = Duration::from_millis(200);
    assert_eq!(liar.sends_to(id(1), &proposal), [], "a retransmission is merged with the delayed proposal");
    assert_eq!(liar.sends_to(id(1), &HEARTBEAT), [HEARTBEAT]);
    liar.now = Duration::from_millis(290);
    assert_eq!(liar.sends(id(2), &HEARTBEAT), [(id(2), HEARTBEAT), (id(1), proposal)]);
    assert_eq!(liar.sends_to(id(2), &HEARTBEAT), [HEARTBEAT]);
}

#[test]
fn a_slow_primary_delays_proposals_by_half_of_a_configured_timeout() {
    let world = World::of(4);
    let context = Context { authenticator: world.authenticator.clone(), signer: world.signer(PRIMARY), seed: 7 };
    let mut liar = Liar::from_hook(Lie::from(Strategy::SlowPrimary).outbound_with_timeout(&context, Duration::from_secs(4)));
    let proposal = world.pre_prepare(0, 1, &world.batch(&[0]));
    assert_eq!(liar.sends_to(id(1), &proposal), []);
    liar.now = Duration::from_millis(1999);
    assert_eq!(liar.sends_to(id(1), &HEARTBEAT), [HEARTBEAT]);
    liar.now = Duration::from_secs(2);
    assert_eq!(liar.sends_to(id(1), &HEARTBEAT), [HEARTBEAT, proposal]);
}

#[test]
fn a_censor_leaves_one_client_out_and_serves_the_others() {
    let (world, mut liar) = setup(4, Strategy::Censor, PRIMARY);
    let sent = liar.sends_to(id(1), &world.pre_prepare(0, 1, &world.batch(&[0, 1, 2])));
    let (header, body) = valid(&world, &sent[0]);
    let left = requests(&body);
    assert_eq!(left.len(), 2);
    let victim = (0..3).find(|client| !left.contains(&world.request(*client, 1).client)).unwrap();
    let passed_on = |liar: &mut Liar, client| liar.sends_to(id(1), &Message::Request(world.request(client, 1))).len();
    assert_eq!((passed_on(&mut liar, victim), passed_on(&mut liar, (victim + 1) % 3)), (0, 1));
    let sent = liar.sends_to(id(1), &world.pre_prepare(0, 2, &world.batch(&[victim])));
    assert_eq!(valid(&world, &sent[0]).1, Proposal::Null);
    let fair = world.pre_prepare(0, 3, &world.batch(&[(victim + 1) % 3]));
    assert_eq!(liar.sends_to(id(1), &fair), [fair]);
    let answer = liar.receives(id(1), &world.prepare(0, 1, header.digest, id(1)));
    assert_eq!(answer, [(id(1), world.commit(0, 1, header.digest, PRIMARY))]);
}

#[test]
fn a_hole_maker_skips_sequence_numbers() {
    let (world, mut liar) = setup(4, Strategy::HoleMaker, PRIMARY);
    let mut proposed = |sequence| {
        let sent = liar.sends_to(id(1), &world.pre_prepare(0, sequence, &world.batch(&[0])));
        valid(&world, &sent[0]).0.sequence.0
    };
    assert_eq!([1, 2, 3, 4, 5, 6].map(&mut proposed), [1, 2, 4, 5, 7, 8]);
}

#[test]
fn a_window_racer_proposes_at_the_end_of_the_window_and_beyond() {
    let (world, mut liar) = setup(4, Strategy::WindowRacer, PRIMARY);
    let proposed = |liar: &mut Liar, sequence| -> Vec<u64> {
        let sent = liar.sends_to(id(1), &world.pre_prepare(0, sequence, &world.batch(&[0])));
        sent.iter().map(|message| valid(&world, message).0.sequence.0).collect()
    };
    assert_eq!(proposed(&mut liar, 1), [1, 16, 17, u64::MAX]);
    assert_eq!(proposed(&mut liar, 2), [2]);
    let Message::Status(status) = status(0, 4) else { unreachable!() };
    liar.sends_to(id(1), &Message::Status(Status { low_watermark: SequenceNumber(4), ..status }));
    assert_eq!(proposed(&mut liar, 5), [5, 20, 21, u64::MAX]);
}

#[test]
fn a_body_withholder_proposes_to_a_weak_quorum_at_most_and_serves_no_body() {
    let (world, mut liar) = setup(7, Strategy::BodyWithholder, PRIMARY);
    let batch = world.batch(&[0]);
    let mut sent = |view| -> usize {
        let proposal = world.pre_prepare(view, 1, &batch);
        world.others(PRIMARY).into_iter().map(|to| liar.sends_to(to, &proposal).len()).sum()
    };
    let counts: Vec<usize> = (0..20).map(|turn| sent(turn * 7)).collect();
    assert_eq!((counts.iter().min(), counts.iter().max()), (Some(&1), Some(&3)));
    assert_eq!(liar.sends_to(id(1), &Message::Body(batch.bytes().clone())), []);
}

#[test]
fn a_poisoned_batch_matches_its_header_and_is_invalid_for_all() {
    let (world, mut liar) = setup(4, Strategy::PoisonBatch, PRIMARY);
    let proposal = world.pre_prepare(0, 1, &world.batch(&[0, 1, 2]));
    let sent = liar.sends_to(id(1), &proposal);
    assert_eq!(liar.sends_to(id(2), &proposal), sent);
    let (header, Proposal::Invalid(invalid)) = valid(&world, &sent[0]) else { panic!("the batch is valid") };
    assert_eq!((header.digest, invalid.reason()), (invalid.digest(), "a client's signature does not verify"));
    let null = Message::PrePrepare { header: world.header(0, 2, NULL_DIGEST), body: Blob::default() };
    assert_eq!(liar.sends_to(id(1), &null), [null]);
}

#[test]
fn a_split_commit_reaches_one_replica_and_then_goes_silent() {
    let (world, mut liar) = setup(7, Strategy::SplitCommit, PRIMARY);
    let batch = world.batch(&[0]);
    let mut reached = |message: &Message| -> Vec<ReplicaId> {
        let others = world.others(PRIMARY).into_iter();
        others.filter(|to| !liar.sends_to(*to, message).is_empty()).collect()
    };
    let proposed = reached(&world.pre_prepare(0, 1, &batch));
    assert_eq!(proposed.len(), world.genesis().quorum() - 1, "just enough to prepare");
    assert_eq!(reached(&world.pre_prepare(0, 2, &batch)), []);
    assert_eq!(reached(&HEARTBEAT).len(), 6);
    let committed = reached(&world.commit(0, 1, batch.digest(), PRIMARY));
    assert!(committed.len() == 1 && proposed.contains(&committed[0]));
    assert_eq!(reached(&HEARTBEAT), []);
    assert_eq!(reached(&Message::ViewChange(world.view_change(1, None, &[1], PRIMARY))).len(), 6);
    assert_eq!(reached(&world.prepare(1, 1, batch.digest(), PRIMARY)).len(), 1, "as backup it votes for one only");
}

#[test]
fn mute_never_sends_and_mute_primary_is_silent_only_as_primary() {
    let world = World::of(4);
    let mut mute = Liar::new(&world, Strategy::Mute, id(1));
    let mut primary = Liar::new(&world, Strategy::MutePrimary, id(1));
    let replies = || ReplicaMessage::Replies(vec![]);
    assert_eq!(Liar::new(&world, Strategy::MutePrimary, PRIMARY).answers(replies()), [], "primary from the start");
    let vote = world.prepare(0, 1, Digest::ZERO, id(1));
    let change = |view| Message::ViewChange(world.view_change(view, None, &[], id(1)));
    assert!(mute.sends_to(id(2), &vote).is_empty() && mute.answers(replies()).is_empty());
    assert_eq!(primary.sends_to(id(2), &vote), [vote]);
    assert_eq!(primary.sends_to(id(2), &change(1)), [], "it is the primary of view 1");
    assert_eq!(primary.sends_to(id(2), &world.new_view(1, vec![])), []);
    assert_eq!(primary.answers(replies()), []);
    assert_eq!(primary.sends_to(id(2), &change(2)), [change(2)]);
    assert_eq!(primary.answers(replies()).len(), 1);
}

#[test]
fn a_usurper_proposes_for_another_primary_and_prepares_as_primary() {
    let world = World::of(4);
    let (batch, own) = (world.batch(&[0]), id(1));
    let usurper = |own| Liar::new(&world, Strategy::Usurper, own);
    let proposals = usurper(own).receives(PRIMARY, &world.pre_prepare(0, 1, &batch));
    assert_eq!(proposals.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [id(0), id(2), id(3)]);
    for (_, proposal) in &proposals {
        let Message::PrePrepare { header, .. } = proposal else { panic!("{proposal:?} is not a proposal") };
        let expected = PrePrepare { view: View(0), sequence: SequenceNumber(2), digest: batch.digest(), replica: own };
        assert_eq!(**header, expected);
        assert!(world.verify(own, proposal).is_err(), "only the primary proposes");
        assert_eq!(usurper(id(2)).receives(own, proposal), [], "it does not usurp a usurper");
    }
    let mut liar = Liar::new(&world, Strategy::Usurper, PRIMARY);
    let proposal = world.pre_prepare(0, 1, &batch);
    assert_eq!(liar.receives(id(2), &world.pre_prepare(0, 1, &batch)), [], "it ignores proposals in its own view");
    let sent = liar.sends_to(id(2), &proposal);
    assert_eq!(sent, [proposal, world.prepare(0, 1, batch.digest(), PRIMARY)]);
}

#[test]
fn a_time_racer_proposes_valid_batches_with_future_times() {
    let (world, mut liar) = setup(4, Strategy::TimeRacer, PRIMARY);
    let times = (1..40).map(|sequence| {
        let proposal = world.pre_prepare(0, sequence, &world.batch(&[0]));
        let sent = liar.sends_to(id(1), &proposal);
        assert_eq!(liar.sends_to(id(2), &proposal), sent, "the same to all");
        let (header, body) = valid(&world, &sent[0]);
        assert_eq!((header.sequence, header.digest), (SequenceNumber(sequence), body.digest()));
        let Proposal::Valid(batch) = body else { panic!("{body:?}") };
        batch.time().saturating_sub(world.batch(&[0]).time())
    });
    let times: std::collections::BTreeSet<u64> = times.collect();
    assert_eq!(times.len(), 5);
    assert!(times.contains(&0) && times.contains(&3_600_000_000));
}

/// The batches that a strategy sends in place of 40 proposals of one request each.
fn proposed(world: &World, liar: &mut Liar) -> Vec<Batch> {
    let propose = |sequence: u64| {
        let sent = liar.sends_to(id(1), &world.pre_prepare(0, sequence, &world.batch(&[sequence % 3])));
        let (header, Proposal::Valid(batch)) = valid(world, &sent[0]) else { panic!("expected a valid batch") };
        assert_eq!((sent.len(), header.sequence, header.digest), (1, SequenceNumber(sequence), batch.digest()));
        batch.into_inner()
    };
    (1..=40).map(propose).collect()
}

#[test]
fn r08_a_reorderer_adds_duplicate_requests_to_its_batches() {
    let (world, mut liar) = setup(4, Strategy::Reorderer, PRIMARY);
    let relayed = world.request(7, 1);
    assert_eq!(liar.receives(id(1), &Message::Request(relayed.clone())), []);
    let batches = proposed(&world, &mut liar);
    let (honest, altered) = batches.split_at(8);
    assert!(honest.iter().all(|batch| batch.requests().len() == 1));
    assert!(altered.iter().all(|batch| (2..=4).contains(&batch.requests().len())));
    assert!(batches.iter().filter(|batch| batch.requests().contains(&relayed)).count() > 5);
    let twice = |batch: &&Batch| {
        let requests: BTreeSet<_> = batch.requests().iter().map(|request| (request.client, request.timestamp)).collect();
        requests.len() < batch.requests().len()
    };
    assert!(batches.iter().filter(twice).count() > 5);
    let mut backup = Liar::new(&world, Strategy::Reorderer, id(1));
    let prepare = world.prepare(0, 1, digest("one"), id(1));
    assert_eq!(backup.sends_to(id(2), &prepare), [prepare]);
}

#[test]
fn r08_a_reorderer_orders_both_requests_that_share_a_timestamp() {
    let (world, mut liar) = setup(4, Strategy::Reorderer, PRIMARY);
    let pair = [world.request_with(7, 1, b"one"), world.request_with(7, 1, b"two")];
    for request in &pair {
        liar.receives(id(1), &Message::Request(request.clone()));
    }
    for batch in &proposed(&world, &mut liar)[8..] {
        assert_eq!(batch.requests().last_chunk(), Some(&pair));
    }
}

#[test]
fn r08_a_stranger_copies_a_request_under_an_unknown_key() {
    let (world, mut liar) = setup(4, Strategy::Stranger, PRIMARY);
    for batch in proposed(&world, &mut liar) {
        let [known, strange] = batch.requests() else { panic!("{batch:?} has other requests") };
        assert_eq!((known.timestamp, &known.operations), (strange.timestamp, &strange.operations));
        assert!(world.genesis().clients.iter().all(|client| client.signing_key != strange.client));
    }
}

#[test]
fn r04_a_malformed_batch_is_invalid_but_matches_its_header() {
    let (world, mut liar) = setup(4, Strategy::MalformedBatch, PRIMARY);
    let mut reasons = BTreeSet::new();
    for sequence in 1..=60 {
        let sent = liar.sends_to(id(1), &world.pre_prepare(0, sequence, &world.batch(&[0])));
        let (header, Proposal::Invalid(invalid)) = valid(&world, &sent[0]) else { panic!("expected an invalid batch") };
        assert_eq!(invalid.digest(), header.digest);
        reasons.insert(invalid.reason().to_owned());
    }
    let rule = |words: &str| assert!(reasons.iter().any(|reason| reason.contains(words)), "{words}: {reasons:?}");
    ["empty", "larger than", "without operations"].iter().for_each(|words| rule(words));
    assert!(reasons.len() >= 5, "{reasons:?}");
}

#[test]
fn a_swapper_releases_its_proposals_late_and_in_reverse() {
    let (world, mut liar) = setup(4, Strategy::Swapper, PRIMARY);
    let [first, second] = [1, 2].map(|sequence| world.pre_prepare(0, sequence, &world.batch(&[0])));
    assert_eq!(liar.sends_to(id(1), &first), []);
    liar.now = Duration::from_millis(290);
    assert_eq!(liar.sends_to(id(1), &second), []);
    liar.now = Duration::from_millis(340);
    assert_eq!(liar.sends_to(id(1), &HEARTBEAT), [HEARTBEAT, second, first]);
}

#[test]
fn an_equivocator_invents_no_commit_under_a_correct_primary() {
    let (world, mut liar) = setup(4, Strategy::Equivocate, id(1));
    let [own, second, third] = [1, 2, 3].map(|replica| world.prepare(0, 1, digest("one"), id(replica)));
    assert_eq!(liar.receives(id(2), &second), [(id(2), own.clone())]);
    liar.sends_to(id(2), &own);
    assert_eq!(liar.receives(id(3), &third), [(id(3), own)]);
}
