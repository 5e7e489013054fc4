//! Tests of one replica that gets the hand-off before it has finished its epoch (R9, R15, R22).

use crate::cluster::{genesis, key};
use pbft_crypto::Digest;
use pbft_message::*;
use pbft_protocol::Now;
use pbft_protocol::agreement::{Alarm, Config, JournalPosition, Limits, Reason, Record, Replica, Timing};
use pbft_samples::hand_off;
use std::sync::Arc;
use std::time::Duration;

const OWN: u32 = 2;
const OPERATOR: u64 = 4000;
const END: SequenceNumber = SequenceNumber(1);
/// The first sequence number after the epoch. Both epochs order a batch there, in their view 0.
const VOID: SequenceNumber = SequenceNumber(2);

struct Backup {
    replica: Replica,
    authenticator: Authenticator,
    now: Now,
    /// The change that ends the epoch.
    amendment: Amendment,
}

impl Backup {
    fn new() -> Self {
        let operator = ClientEntry { signing_key: ClientId(key(OPERATOR).public()), transport_key: key(OPERATOR + 1).public() };
        let base = genesis(4, Parameters { checkpoint_interval: 1, ..Parameters::default() });
        let mut changed = Genesis::clone(&base);
        changed.operators = vec![operator];
        let authenticator = Authenticator::new(Arc::new(changed));
        let config = Config { authenticator: authenticator.clone(), timing: Timing::default(), limits: Limits::default() };
        let (now, signer) = (Now { monotonic: Duration::ZERO, wall: 1 }, authenticator.signer(ReplicaId(OWN), key(OWN.into())));
        Self { replica: Replica::new(config, signer, now), authenticator, now, amendment: Amendment::Quota { bytes: 1 << 20 } }
    }

    fn signer(&self, id: u32) -> Signer {
        self.authenticator.signer(ReplicaId(id), key(id.into()))
    }

    fn receive(&mut self, from: u32, message: Message) {
        let verified = self.authenticator.verify_message(ReplicaId(from), message).unwrap();
        self.replica.handle_message(self.now, ReplicaId(from), verified).unwrap();
    }

    /// Delivers a proposal and one PREPARE, so that only the replica's own is missing. Returns the position of that vote.
    fn almost_prepare(&mut self) -> JournalPosition {
        let (view, sequence, digest) = (View(0), VOID, NULL_DIGEST);
        let header = self.signer(0).sign(PrePrepare { view, sequence, digest, replica: ReplicaId(0) }).into_inner();
        let prepare = self.signer(1).sign(Prepare { view, sequence, digest, replica: ReplicaId(1) }).into_inner();
        let pre_prepare = header.signature();
        self.receive(0, Message::PrePrepare { header, body: Blob::default() });
        self.receive(1, Message::Prepare { prepare, pre_prepare });
        self.replica.poll_effects().split().1.position()
    }

    /// A hand-off that ends the epoch.
    fn hand_off(&self) -> HandOff {
        let quorum = [0, 1, 3].map(|id| (ReplicaId(id), key(id.into())));
        hand_off(self.replica.chain().head(), self.amendment.clone(), END, &key(OPERATOR), quorum)
    }

    fn switch(&mut self) {
        self.replica.handle_hand_offs(self.now, &[self.hand_off()]);
        // The replica first waits for the epoch's last batch.
        self.now.monotonic += Timing::default().status * 2;
        self.replica.handle_timeout(self.now);
        assert!(self.replica.poll_effects().split().1.records().iter().any(|record| matches!(record, Record::HandOff(_))));
        self.authenticator = self.authenticator.with_chain(self.replica.chain().clone());
    }

    /// Reports a sync, and returns whether the replica then holds a prepared certificate.
    fn prepares_after(&mut self, position: JournalPosition) -> bool {
        self.replica.handle_durable(self.now, position);
        self.replica.poll_effects().split().1.records().iter().any(|record| matches!(record, Record::Prepared(_)))
    }
}

#[test]
fn r15_a_sync_of_the_old_epoch_does_not_make_a_vote_of_the_new_one_count() {
    let mut backup = Backup::new();
    let old_vote = backup.almost_prepare();
    backup.switch();
    let asked = backup.replica.status().asks.unwrap();
    for peer in [0, 1] {
        backup.receive(peer, Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() })));
    }
    let new_vote = backup.almost_prepare();
    assert!(!backup.prepares_after(old_vote));
    assert!(backup.prepares_after(new_vote));
}

#[test]
fn r09_a_replica_halts_if_its_last_state_differs_from_the_hand_off() {
    let alarm_after = |digest| {
        let mut backup = Backup::new();
        backup.replica.handle_executed(backup.now, END, Some(digest));
        backup.switch();
        backup.replica.halted()
    };
    let certified = Backup::new().hand_off().certificate.digest;
    assert_eq!([certified, Digest::ZERO].map(alarm_after), [None, Some(Alarm::Diverged(END))]);
}

/// Recovery with the new keys would take a later record for one of the new epoch.
#[test]
fn r22_a_commit_that_becomes_durable_after_a_rotation_is_followed_by_no_record() {
    let records_after_commit = |is_rotated: bool| {
        let mut backup = Backup::new();
        let keys = ReplicaEntry { signing_key: key(5000).public(), transport_key: key(5001).public() };
        backup.amendment = Amendment::ReplaceReplica { replica: ReplicaId(OWN), keys, address: None };
        let prepare = backup.almost_prepare();
        backup.replica.handle_durable(backup.now, prepare);
        for peer in [0, 1] {
            let commit = Commit { view: View(0), sequence: VOID, digest: NULL_DIGEST, replica: ReplicaId(peer) };
            backup.receive(peer, Message::Commit(backup.signer(peer).sign(commit).into_inner()));
        }
        let commit = backup.replica.poll_effects().split().1.position();
        if is_rotated {
            backup.switch();
        }
        backup.replica.handle_durable(backup.now, commit);
        backup.replica.poll_effects().split().1.records().to_vec()
    };
    assert!(matches!(records_after_commit(false)[..], [Record::Committed(_)]));
    assert_eq!(records_after_commit(true), []);
}

#[test]
fn r10_a_proven_liar_does_not_lead_the_next_epoch() {
    let mut backup = Backup::new();
    let header = |digest| backup.signer(0).sign(PrePrepare { view: View(4), sequence: END, digest, replica: ReplicaId(0) });
    let evidence = Evidence::PrePrepares(header(NULL_DIGEST).into_inner(), header(Digest::of("other", &[])).into_inner());
    backup.receive(1, Message::Evidence(evidence));
    backup.switch();
    let asked = backup.replica.status().asks.unwrap();
    for peer in [1, 3] {
        backup.receive(peer, Message::Witness(Box::new(RecoveryResponse { asked, votes: Votes::default() })));
    }
    let _ = backup.replica.poll_effects();
    assert_eq!(backup.replica.progress().suspicion, Some(Reason::Evidence));
}
