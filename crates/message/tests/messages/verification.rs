//! Tests of message validation and the canonical encoding (R1, R4, R5, R11, R12, R17, R20).

use crate::signed::*;
use pbft_crypto::{Digest, Signature};
use pbft_message::*;
use proptest::prelude::*;
use std::sync::Arc;

#[test]
fn r01_a_signature_is_valid_in_its_own_cluster_epoch_and_message_type_only() {
    let certificate = committed(0, 1, DIGEST);
    let mut changed = Genesis::clone(&genesis());
    changed.name = "another cluster".into();
    let other = Authenticator::new(Arc::new(changed));
    assert!(authenticator().verify_committed(certificate.clone()).is_ok());
    assert_eq!(other.verify_committed(certificate), Err(Invalid::BadSignature));

    let domain = *authenticator().domain();
    let next_epoch = Domain { epoch: Epoch(1), ..domain };
    assert_ne!(domain.digest(4, b"body"), next_epoch.digest(4, b"body"));
    // A prepare and a commit have the same fields: only the message type keeps their signatures apart.
    assert_ne!(prepare(0, 1, DIGEST, 1).signature(), commit(0, 1, DIGEST, 1).signature());
}

#[test]
fn r05_a_prepare_by_the_primary_is_refused() {
    let message = Message::Prepare { prepare: prepare(0, 1, DIGEST, 0), pre_prepare: header(0, 1).signature() };
    assert_eq!(authenticator().verify_message(ReplicaId(0), message), Err(Invalid::WrongRole));
}

#[test]
fn r01_a_message_must_come_from_its_signer() {
    let message = Message::Commit(commit(0, 1, DIGEST, 2));
    assert!(authenticator().verify_message(ReplicaId(2), message.clone()).is_ok());
    assert_eq!(authenticator().verify_message(ReplicaId(3), message), Err(Invalid::NotTheSender));
}

#[test]
fn r05_a_prepared_certificate_refuses_duplicate_and_unknown_signers() {
    let valid = prepared(0, 1);
    assert!(authenticator().verify_prepared(valid.clone()).is_ok());
    let error = |change: fn(&mut PreparedCertificate)| {
        let mut changed = valid.clone();
        change(&mut changed);
        authenticator().verify_prepared(changed).unwrap_err()
    };
    assert_eq!(error(|twice| twice.prepares[1] = twice.prepares[0]), Invalid::BadCertificate);
    assert_eq!(error(|unsorted| unsorted.prepares.swap(0, 1)), Invalid::BadCertificate);
    assert_eq!(error(|few| few.prepares.truncate(1)), Invalid::BadCertificate);
    assert_eq!(error(|stranger| stranger.prepares[1].0 = ReplicaId(9)), Invalid::UnknownReplica);
    assert_eq!(error(|by_primary| by_primary.prepares.insert(0, (ReplicaId(0), by_primary.pre_prepare))), Invalid::WrongRole);
    assert_eq!(error(|mixed| mixed.digest = Digest::ZERO), Invalid::BadSignature);
}

#[test]
fn r06_a_commit_certificate_needs_a_quorum() {
    let mut certificate = committed(0, 1, DIGEST);
    certificate.commits.pop();
    assert_eq!(authenticator().verify_committed(certificate), Err(Invalid::BadCertificate));
}

/// The message size limit assumes this. Otherwise a faulty replica could make view changes too large to send.
#[test]
fn r19_a_certificate_has_no_more_signers_than_it_needs() {
    let mut certificate = committed(0, 1, DIGEST);
    assert!(certificate.commits.iter().all(|(signer, _)| *signer < ReplicaId(3)));
    certificate.commits.push((ReplicaId(3), commit(0, 1, DIGEST, 3).signature()));
    assert_eq!(authenticator().verify_committed(certificate), Err(Invalid::BadCertificate));
}

#[test]
fn r04_a_batch_with_one_bad_request_is_invalid_and_others_in_the_same_burst_are_not() {
    let good = Batch::of_verified(5, vec![verified_request(1), verified_request(2)]);
    let forged = forged_body(&good);
    let message = |sequence: u64, body: &[u8]| {
        (ReplicaId(0), Message::PrePrepare { header: proposal(0, sequence, batch_digest(body), 0), body: body.into() })
    };
    let verdicts = authenticator().verify_messages(vec![message(1, good.bytes()), message(2, &forged), message(3, good.bytes())]);
    let kinds: Vec<_> = verdicts
        .iter()
        .map(|verdict| match verdict {
            Ok(VerifiedMessage::PrePrepare { body: Proposal::Valid(_), .. }) => "valid",
            Ok(VerifiedMessage::PrePrepare { body: Proposal::Invalid(_), .. }) => "invalid body",
            _ => "other",
        })
        .collect();
    assert_eq!(kinds, ["valid", "invalid body", "valid"]);
}

/// Whether the message shares this batch's buffer, as opposed to holding a copy.
fn shares_buffer(message: &VerifiedMessage, batch: &Batch) -> bool {
    matches!(message, VerifiedMessage::Body(Proposal::Valid(received)) if received.bytes().as_ptr() == batch.bytes().as_ptr())
}

#[test]
fn r23_a_retransmitted_batch_reuses_the_cached_copy() {
    let authenticator = authenticator();
    let receive = |body: &[u8]| authenticator.verify_body(body.into());
    let sent = Batch::of_verified(5, vec![verified_request(1)]);
    let forged = forged_body(&sent);
    let Proposal::Valid(held) = receive(sent.bytes()) else { panic!("expected a valid batch") };
    let Proposal::Valid(again) = receive(sent.bytes()) else { panic!("expected a valid batch") };
    assert_eq!(again.bytes().as_ptr(), held.bytes().as_ptr());
    let message = |sender| (ReplicaId(sender), Message::Body(sent.bytes()[..].into()));
    let copies = authenticator.verify_messages(vec![message(1), message(2)]);
    assert!(copies.iter().all(|copy| shares_buffer(copy.as_ref().unwrap(), &held)));
    drop((held, again, copies));
    let Ok(first) = authenticator.verify_messages(vec![message(1), message(2)]).remove(0) else { panic!("expected a valid batch") };
    assert!(matches!(receive(sent.bytes()), Proposal::Valid(again) if shares_buffer(&first, &again)), "the second copy is gone");
    let own = Batch::of_verified(6, vec![verified_request(2)]);
    authenticator.remember(&own);
    let Proposal::Valid(back) = receive(own.bytes()) else { panic!("expected a valid batch") };
    assert_eq!(back.bytes().as_ptr(), own.bytes().as_ptr());
    for _ in 0..2 {
        assert!(matches!(receive(&forged), Proposal::Invalid(_)), "an invalid batch is not cached");
    }
}

#[test]
fn r04_a_header_over_another_body_is_refused() {
    let batch = Batch::of_verified(5, vec![verified_request(1)]);
    let message = Message::PrePrepare { header: header(0, 1).into_inner(), body: batch.bytes().clone() };
    assert_eq!(authenticator().verify_message(ReplicaId(0), message), Err(Invalid::WrongBody));
}

#[test]
fn r03_requests_share_the_batch_buffer_until_they_are_extracted() {
    let sent = Batch::of_verified(5, vec![verified_request(1), verified_request(2)]);
    let Proposal::Valid(received) = authenticator().verify_body(sent.bytes().clone()) else { panic!("expected a valid batch") };
    for batch in [sent, received] {
        let (time, requests): (u64, Vec<Signed<Request>>) = codec::decode(batch.bytes()).unwrap();
        assert_eq!((batch.time(), batch.requests()), (time, &requests[..]));
        let within = batch.bytes().as_ptr_range();
        for (inside, (outside, plain)) in batch.requests().iter().zip(batch.verified_requests().zip(&requests)) {
            assert!(inside.operations.each().all(|operation| within.contains(&operation.as_ptr())));
            assert!(outside.operations.each().all(|operation| !within.contains(&operation.as_ptr())));
            assert_eq!((&**inside, &*outside), (&**plain, plain));
            assert_eq!(outside.digest(authenticator().domain()), plain.digest(authenticator().domain()));
        }
    }
}

#[test]
fn r03_an_empty_batch_that_is_not_the_null_request_is_invalid() {
    let empty = codec::encode(&(5_u64, Vec::<Signed<Request>>::new()));
    assert!(matches!(authenticator().verify_body(empty.into()), Proposal::Invalid(_)));
    assert_eq!(authenticator().verify_body(Blob::default()), Proposal::Null);
}

#[test]
fn r11_a_view_change_with_one_fault_is_dropped_whole() {
    let valid = view_change(3, 0, vec![prepared(0, 1), prepared(2, 2)]);
    assert!(authenticator().verify_view_change(valid).is_ok());
    let repeated = view_change(3, 0, vec![prepared(0, 1), prepared(1, 1)]);
    assert!(matches!(authenticator().verify_view_change(repeated), Err(Invalid::BadViewChange(_))));
    let beyond = view_change(3, 0, vec![prepared(0, 257)]);
    assert!(matches!(authenticator().verify_view_change(beyond), Err(Invalid::BadViewChange(_))));
    let own_view = view_change(3, 0, vec![prepared(3, 1)]);
    assert!(matches!(authenticator().verify_view_change(own_view), Err(Invalid::BadViewChange(_))));
    let mut tampered = prepared(0, 1);
    tampered.sequence = SequenceNumber(2);
    assert_eq!(authenticator().verify_view_change(view_change(3, 0, vec![tampered])), Err(Invalid::BadSignature));
}

#[test]
fn r12_a_new_view_needs_a_quorum_of_distinct_view_changes_including_the_primarys() {
    let new_view = |changes: Vec<Signed<ViewChange>>| {
        signer(1).sign(NewView { view: View(5), view_changes: changes, pre_prepares: vec![], replica: ReplicaId(1) }).into_inner()
    };
    let change = |id| view_change(5, id, vec![]);
    assert!(authenticator().verify_new_view(new_view(vec![change(0), change(1), change(2)])).is_ok());
    for wrong in [
        vec![change(0), change(1)],
        vec![change(0), change(1), change(1)],
        vec![change(0), change(2), change(3)],
        vec![change(0), change(1), view_change(4, 2, vec![])],
        vec![change(0), change(1), view_change(6, 2, vec![])],
    ] {
        assert!(matches!(authenticator().verify_new_view(new_view(wrong)), Err(Invalid::BadNewView(_))));
    }
}

#[test]
fn r12_the_plan_uses_the_highest_certificates_and_fills_gaps_with_null() {
    let low = view_change(5, 0, vec![prepared(0, 1), prepared(0, 4)]);
    let high = view_change(5, 1, vec![prepared(2, 1)]);
    let plan = NewViewPlan::of([&*low, &*high]).unwrap();
    assert_eq!((plan.min, plan.max), (SequenceNumber(0), SequenceNumber(4)));
    assert_eq!(plan.prepared[&SequenceNumber(1)].view, View(2));
    let digests: Vec<Digest> = plan.proposals().map(|(_, digest)| digest).collect();
    assert_eq!(digests, [DIGEST, NULL_DIGEST, NULL_DIGEST, DIGEST]);
}

#[test]
fn r17_evidence_that_proves_nothing_is_refused() {
    let first = header(0, 1).into_inner();
    let other = proposal(0, 1, Digest::ZERO, 0);
    let verify = |evidence| authenticator().verify_evidence(evidence);
    assert!(verify(Evidence::PrePrepares(first.clone(), other.clone())).is_ok());
    assert!(matches!(verify(Evidence::PrePrepares(first.clone(), first.clone())), Err(Invalid::NoEvidence(_))));
    assert!(matches!(verify(Evidence::PrePrepares(first.clone(), header(0, 2).into_inner())), Err(Invalid::NoEvidence(_))));
    let batch = Batch::of_verified(5, vec![verified_request(1)]);
    let honest = proposal(0, 1, batch.digest(), 0);
    assert!(matches!(verify(Evidence::InvalidBatch(honest, batch.bytes().clone())), Err(Invalid::NoEvidence(_))));
    let forged = Evidence::PrePrepares(first, with_signature(&other, Signature::from_bytes([1; 64])));
    assert_eq!(verify(forged), Err(Invalid::BadSignature));
}

#[test]
fn r20_a_message_round_trips_and_truncated_or_padded_input_is_refused() {
    let message = Message::NewView(new_view(vec![view_change(1, 0, vec![prepared(0, 1)])]));
    let bytes = codec::encode(&message);
    assert_eq!(codec::decode::<Message>(&bytes).unwrap(), message);
    for length in 0..bytes.len() {
        assert!(codec::decode::<Message>(&bytes[..length]).is_err(), "truncated to {length}");
    }
    let mut longer = bytes;
    longer.push(0);
    assert_eq!(codec::decode::<Message>(&longer), Err(codec::DecodeError::NotCanonical));
}

#[test]
fn r20_a_huge_length_prefix_allocates_nothing() {
    let mut bytes = codec::encode(&Message::Body(b"x"[..].into()));
    let length_at = bytes.len() - 9;
    bytes[length_at..length_at + 8].copy_from_slice(&u64::MAX.to_le_bytes());
    assert!(codec::decode::<Message>(&bytes).is_err());
    bytes[length_at..length_at + 8].copy_from_slice(&(1_u64 << 25).to_le_bytes());
    assert!(codec::decode::<Message>(&bytes).is_err());
}

proptest! {
    #[test]
    fn r20_arbitrary_bytes_never_panic_and_decode_only_if_canonical(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        if let Ok(message) = codec::decode::<Message>(&bytes) {
            prop_assert_eq!(codec::encode(&message), bytes);
        } else if let Ok(message) = codec::decode::<ClientMessage>(&bytes) {
            prop_assert_eq!(codec::encode(&message), bytes);
        }
    }

    #[test]
    fn r20_a_flipped_bit_is_either_refused_or_breaks_the_signature(position in 0_usize..10_000, bit in 0_u8..8) {
        let mut bytes = codec::encode(&Message::Commit(commit(3, 9, DIGEST, 2)));
        let position = position % bytes.len();
        bytes[position] ^= 1 << bit;
        if let Ok(message) = codec::decode::<Message>(&bytes) {
            prop_assert!(authenticator().verify_message(ReplicaId(2), message).is_err());
        }
    }
}

#[test]
fn r16_a_recovery_response_with_a_forged_vote_is_refused() {
    let commit = |id: u64, sequence: u64| commit(0, sequence, Digest::of("batch", &[]), id);
    let response = |commit: Signed<Commit>| {
        let votes = Votes { commit: Some(commit), ..Votes::default() };
        Message::Witness(Box::new(RecoveryResponse { asked: 1, votes }))
    };
    let verified = authenticator().verify_message(ReplicaId(1), response(commit(2, 5)));
    assert!(matches!(verified, Ok(VerifiedMessage::Witness(verified)) if verified.votes.commit == Some(commit(2, 5))));
    let forged = with_signature(&commit(2, 5), commit(2, 6).signature());
    assert_eq!(authenticator().verify_message(ReplicaId(1), response(forged)), Err(Invalid::BadSignature));
}

#[test]
fn r16_individual_votes_can_be_extracted_from_certificates() {
    let (prepared, committed) = (prepared(0, 3), committed(0, 3, DIGEST));
    let prepare = prepared.prepare_of(prepared.prepares[0].0).unwrap();
    assert!(authenticator().verify_signed(prepare).is_ok());
    let commit = committed.vote_of(committed.commits[0].0, &genesis()).unwrap();
    assert!(authenticator().verify_statement(&commit).is_ok());
    assert_eq!(committed.vote_of(ReplicaId(99), &genesis()), None);
    let checkpoint = stable(128).checkpoint_of(ReplicaId(2)).unwrap();
    assert!(checkpoint.replica == ReplicaId(2) && authenticator().verify_signed(checkpoint).is_ok());
    assert_eq!(stable(128).checkpoint_of(ReplicaId(0)), None);
    let mut votes = Votes::default();
    for sequence in [5, 7, 6] {
        votes.note_pre_prepare(&header(0, sequence));
    }
    assert_eq!(votes.pre_prepare.map(|header| header.sequence), Some(SequenceNumber(7)), "the highest is kept");
}

#[test]
fn a_decoded_proposal_shares_the_buffer_of_its_frame() {
    let header = PrePrepare { view: View(0), sequence: SequenceNumber(1), digest: DIGEST, replica: ReplicaId(0) };
    let message = Message::PrePrepare { header: signer(0).sign(header).into_inner(), body: vec![7; 100].into() };
    for epoch in [Epoch(0), Epoch(3)] {
        let frame = Blob::from(Envelope::encode(epoch, &message));
        let decoded = Envelope::decode_shared(&frame).unwrap();
        assert_eq!(decoded, Envelope { epoch, message: message.clone() });
        assert!(matches!(decoded.message, Message::PrePrepare { body, .. } if frame.as_ptr_range().contains(&body.as_ptr())));
        assert!((0..frame.len()).all(|length| Envelope::decode_shared(&frame[..length].into()).is_err()));
    }
}

#[test]
fn r31_the_messages_of_the_fast_path_are_valid_only_in_protocol_version_2() {
    for version in [1, 2] {
        let mut genesis = (*genesis()).clone();
        genesis.set_protocol_version(version);
        let authenticator = Authenticator::new(Arc::new(genesis));
        let signer = |id: u32| signer(id.into()).in_domain(*authenticator.domain());
        let is_valid = |message| authenticator.verify_message(ReplicaId(0), message).is_ok();
        let (view, sequence, digest) = (View(0), SequenceNumber(1), DIGEST);
        let prepare = |id| signer(id).sign(Prepare { view, sequence, digest, replica: ReplicaId(id) }).into_inner();
        let certificate = |signers| {
            let commits = (0..signers).map(|id| (ReplicaId(id), prepare(id).signature())).collect();
            Message::Certified(CommitCertificate { view, sequence, digest, commits })
        };
        let change = |votes: &[(u64, u64)]| {
            let prepared =
                votes.iter().map(|(view, at)| PreparedCertificate::reported_vote(View(*view), SequenceNumber(*at), digest));
            signer(0)
                .sign(ViewChange { view: View(1), stable: None, prepared: prepared.collect(), replica: ReplicaId(0) })
                .into_inner()
        };
        let commit = signer(0).sign(Commit { view, sequence, digest, replica: ReplicaId(0) }).into_inner();
        let new = [
            Message::Prepare { prepare: prepare(0), pre_prepare: prepare(0).signature() },
            certificate(4),
            Message::ViewChange(change(&[(0, 1), (0, 2)])),
            Message::Evidence(Evidence::HiddenPrepared(commit, Box::new(change(&[(0, 1)])))),
        ];
        assert_eq!(new.map(is_valid), [version == 2; 4]);
        assert!(!is_valid(certificate(3)));
        for votes in [&[(0, 1), (0, 1)][..], &[(0, 2), (0, 1)], &[(1, 1)], &[(0, 0)], &[(0, 100_000)]] {
            assert!(!is_valid(Message::ViewChange(change(votes))), "{votes:?}");
        }
    }
}
