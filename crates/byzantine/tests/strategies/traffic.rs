//! Tests of strategies that drop, replay or flood messages, or falsify their status.

use crate::world::{Liar, World, digest, id, setup};
use pbft_byzantine::Strategy;
use pbft_message::*;
use std::collections::BTreeSet;
use std::time::Duration;

const OWN: ReplicaId = ReplicaId(1);

#[test]
fn a_selective_sender_reaches_a_changing_set_smaller_than_a_quorum() {
    let (world, mut liar) = setup(7, Strategy::SelectiveSender, OWN);
    let vote = world.commit(0, 1, digest("one"), OWN);
    let mut listeners = BTreeSet::new();
    let mut counts = BTreeSet::new();
    for second in 0..100 {
        liar.now = Duration::from_secs(second);
        let reached: Vec<_> = world.others(OWN).into_iter().filter(|to| !liar.sends_to(*to, &vote).is_empty()).collect();
        counts.insert(reached.len());
        listeners.insert(reached);
    }
    assert_eq!(counts, BTreeSet::from([3, 4]), "quorum is 5");
    assert!((5..=20).contains(&listeners.len()), "fixed for five seconds: {}", listeners.len());
}

#[test]
fn a_replayer_resends_old_messages_some_signed_for_another_domain() {
    let (world, mut liar) = setup(4, Strategy::Replayer, OWN);
    let received: Vec<Message> = (1..=20).map(|number| world.commit(0, number, digest("one"), id(3))).collect();
    for message in &received {
        assert_eq!(liar.receives(id(3), message), [], "it never replays on receipt");
    }
    let own: Vec<Message> = (1..=200).map(|number| world.commit(0, number, digest("one"), OWN)).collect();
    let (mut again, mut elsewhere, mut others) = (0, 0, 0);
    let mut receivers = BTreeSet::new();
    for message in &own {
        let sent = liar.sends(id(0), message);
        assert_eq!(sent[0], (id(0), message.clone()));
        let Some((to, replayed)) = sent.get(1) else { continue };
        receivers.insert(*to);
        match world.verify(OWN, replayed) {
            Ok(_) => again += usize::from(own.contains(replayed)),
            Err(Invalid::NotTheSender) => others += usize::from(received.contains(replayed)),
            Err(Invalid::BadSignature) => elsewhere += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert!(again > 10 && elsewhere > 3 && others > 1, "{again} {elsewhere} {others}");
    assert_eq!(receivers, BTreeSet::from([id(0), id(2), id(3)]));
}

#[test]
fn r01_a_signature_for_another_epoch_is_refused() {
    let world = World::of(4);
    let signer = world.signer(OWN);
    let here = *world.authenticator.domain();
    let vote = Commit { view: View(0), sequence: SequenceNumber(1), digest: digest("one"), replica: OWN };
    let elsewhere = signer.in_domain(Domain { epoch: Epoch(1), ..here }).sign(vote).into_inner();
    assert_eq!(world.verify(OWN, &Message::Commit(elsewhere)), Err(Invalid::BadSignature));
    let back = signer.in_domain(Domain { epoch: Epoch(1), ..here }).in_domain(here).sign(vote).into_inner();
    assert!(world.verify(OWN, &Message::Commit(back)).is_ok());
}

#[test]
fn only_silent_strategies_drop_unrelated_messages() {
    let world = World::of(4);
    let heartbeat = Message::Heartbeat { view: View(0), counter: 1 };
    for strategy in Strategy::ALL {
        let mut liar = Liar::new(&world, strategy, OWN);
        let sent: Vec<_> = world.others(OWN).into_iter().flat_map(|to| liar.sends(to, &heartbeat)).collect();
        let passed = sent.iter().filter(|(_, message)| *message == heartbeat).count();
        let expected = match strategy {
            Strategy::Mute => 0..=0,
            Strategy::SelectiveSender => 1..=2,
            Strategy::Replayer => 3..=6,
            _ => 3..=3,
        };
        assert!(expected.contains(&passed), "{}: {passed}", strategy.name());
    }
}

fn status() -> Status {
    Status {
        view: View(3),
        active: true,
        low_watermark: SequenceNumber(4),
        executed: SequenceNumber(9),
        oldest_served: SequenceNumber(2),
        prepared: vec![0; 2],
        committed: vec![0; 2],
        asks: Some(5),
        votes: true,
    }
}

#[test]
fn r23_a_status_liar_falsifies_every_status_and_suspects_primaries() {
    let (_, mut liar) = setup(4, Strategy::StatusLiar, OWN);
    let (mut lies, mut suspicions) = (0, 0);
    for _ in 0..100 {
        let sent = liar.sends_to(id(2), &Message::Status(status()));
        let Message::Status(lie) = &sent[0] else { panic!("expected a status") };
        assert_eq!(lie.asks, Some(5));
        lies += usize::from(lie.executed == SequenceNumber(u64::MAX) && lie.oldest_served == SequenceNumber(0));
        assert_ne!(*lie, status());
        suspicions += sent[1..].iter().filter(|one| matches!(one, Message::Suspect { view } if *view >= View(3))).count();
    }
    assert!(lies > 20 && suspicions > 20, "{lies} {suspicions}");
}

#[test]
fn r19_a_flooder_repeats_statuses_and_body_requests() {
    let (world, mut liar) = setup(4, Strategy::Flooder, OWN);
    let sent = liar.sends_to(id(2), &Message::Status(status()));
    assert_eq!((sent.len(), &sent[0]), (11, &Message::Status(status())));
    assert!(sent[1..].iter().all(|one| matches!(one, Message::Status(empty) if empty.executed == SequenceNumber(0))));
    let prepare = world.prepare(0, 1, digest("one"), OWN);
    assert_eq!(liar.sends_to(id(2), &prepare), [prepare]);
    liar.now = std::time::Duration::from_secs(3);
    let fetches = |sent: Vec<Message>| {
        let fetch = Message::FetchBody { digest: digest("one") };
        sent.iter().filter(|one| **one == fetch).count()
    };
    assert_eq!(fetches(liar.sends_to(id(2), &Message::Status(status()))), 0, "replica 0 comes first");
    assert_eq!(fetches(liar.sends_to(id(0), &Message::Status(status()))), 800);
    assert_eq!(fetches(liar.sends_to(id(0), &Message::Status(status()))), 0, "it pauses between bursts");
}
