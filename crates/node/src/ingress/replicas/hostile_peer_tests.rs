//! Tests of a real [`Ingress`] against hostile replicas and clients. The tests stand in for the core and the executor.

use super::*;
use crate::clock::Clock;
use crate::ingress::handshake::ReplicaHandshake;
use crate::ingress::queries::Queries;
use crate::ingress::rate_limit::{ClientRateLimiter, QUERIES_PER_SECOND};
use crate::ingress::relays::{OpenQuery, Relays};
use crate::ingress::verifier::Verifier;
use crate::pipeline::access_list::AccessList;
use crate::pipeline::core_runner::CoreRunner;
use crate::pipeline::followers::Followers;
use crate::pipeline::sender::{MessageSender, SenderParts};
use crate::setup::config::ReplicaConfig;
use crate::setup::home::Home;
use crate::shared::core_status::{CoreStatus, ReplicaStatus};
use crate::shared::executor_state::ExecutorState;
use crate::shared::handles::{Publishers, Readers};
use crate::shared::held_evidence::HeldEvidence;
use crate::shared::publisher::Publisher;
use crate::shared::requested_bodies::RequestedBodies;
use crate::shared::roster::Roster;
use crate::telemetry::disk_monitor::DiskMonitor;
use crate::telemetry::inspector::Inspector;
use crossbeam_channel::{Receiver, bounded};
use pbft_crypto::{Digest, SecretKey};
use pbft_message::*;
use pbft_network::{Channels, Class, Directory, Endpoint, Handshake, Lane, Settings};
use pbft_samples::first_genesis;
use std::path::PathBuf;
use tokio::sync::mpsc;

const MIB: usize = 1 << 20;

/// Derives a key from a seed. Replica `id` uses seeds `2 * id + 1` and `2 * id + 2`; the two clients use 100 to 103.
fn secret(number: u8) -> SecretKey {
    SecretKey::from_seed(&[number; 32])
}

fn genesis() -> Arc<Genesis> {
    let replica = |id: u8| ReplicaEntry { signing_key: secret(2 * id + 1).public(), transport_key: secret(2 * id + 2).public() };
    let client =
        |number| ClientEntry { signing_key: ClientId(secret(number).public()), transport_key: secret(number + 1).public() };
    let mut genesis = first_genesis("test", (0..4).map(replica).collect());
    genesis.clients = vec![client(100), client(102)];
    genesis.set_protocol_version(NEWEST_PROTOCOL);
    Arc::new(genesis)
}

struct AnyHello;

impl Handshake for AnyHello {
    fn greeting(&self, _: Class) -> Bytes {
        Bytes::from_static(b"hello")
    }

    fn accept_greeting(&self, _: &PublicKey, _: Class, _: &[u8]) -> Result<(), String> {
        Ok(())
    }
}

fn endpoint(key: u8, knows: u8) -> (Endpoint, mpsc::Receiver<Inbound>) {
    let mut settings = Settings::new(secret(key), alpn());
    settings.listen = Some("127.0.0.1:0".parse().unwrap());
    let (clients, arriving) = mpsc::channel(64);
    let channels = Channels { replicas: clients.clone(), clients };
    let directory = Directory::new([(secret(knows).public(), Class::Client)]);
    (Endpoint::bind(settings, directory, Arc::new(AnyHello), channels).unwrap(), arriving)
}

/// The ingress of replica 3 in view 0. Its clock is frozen, so rate limits do not depend on the speed of the machine.
struct Fixture {
    ingress: Ingress,
    status: Publisher<CoreStatus>,
    evidence: Publisher<HeldEvidence>,
    executor_state: Publisher<ExecutorState>,
    domain: Domain,
    core: Receiver<CoreMessage>,
    executor: Receiver<ExecutorMessage>,
    /// An open connection, used for all frames.
    connection: ConnectionId,
    from_clients: Receiver<CoreMessage>,
    _peer: Endpoint,
}

impl Fixture {
    async fn new() -> Self {
        let (genesis, clock) = (genesis(), Clock::frozen());
        let ((endpoint, mut arriving), (peer, _)) = (endpoint(8, 101), endpoint(101, 8));
        let _dial = peer.dial(secret(8).public(), endpoint.local_address().unwrap()).unwrap();
        let Some(Inbound::Up { connection, .. }) = arriving.recv().await else { panic!("the peer did not connect") };

        let replica = ReplicaId(3);
        let roster = Roster::new(pbft_message::Chain::new(genesis.clone()), secret(7).public(), replica);
        let publishers = Publishers::new(roster.clone(), clock);
        let readers = Readers::new(&publishers);
        let config = ReplicaConfig::new(replica, endpoint.local_address().unwrap(), vec![]);
        let (path, signing_key, transport_key) = (PathBuf::new(), secret(7), secret(8));
        let home = Home { path, config, genesis: genesis.clone(), signing_key, transport_key };
        let inspector = Arc::new(Inspector::new(&home, readers.clone(), DiskMonitor::default(), clock, 0));
        let requested_bodies = Arc::new(RequestedBodies::default());
        let sender = MessageSender::new(SenderParts {
            access: Arc::new(AccessList::new(endpoint.clone(), Directory::default(), readers.epoch.clone())),
            endpoint,
            transport_key: secret(8),
            clock,
            roster,
            outbound: None,
            requested_bodies: requested_bodies.clone(),
            meters: readers.meters.clone(),
        });
        let authenticator = Authenticator::new(genesis.clone());
        let domain = *authenticator.domain();
        let ((core_replicas, core), (core_clients, from_clients), (executor, questions)) =
            (bounded(4096), bounded(4096), bounded(64));
        let pool = rayon::ThreadPoolBuilder::new().num_threads(1).build().unwrap();
        let verifier = Verifier::new(authenticator.chain(), pool, readers.meters.clone());
        let Publishers { status, evidence, postings, executor: executor_state, .. } = publishers;
        let queries =
            Queries { inspector, evidence: readers.evidence, epoch: readers.epoch.clone(), postings, sender: sender.clone() };
        let ingress = Ingress {
            context: Context {
                verifier,
                sender: sender.clone(),
                core: CoreRunner::new().0,
                executor,
                status: readers.status.clone(),
                meters: readers.meters,
                refusals: readers.refusals,
                clock,
                is_burst_small: false,
            },
            clients: ClientIngress {
                inbound: arriving,
                core_clients,
                service_queries: bounded(1).0,
                fetches: bounded(1).0,
                reads: bounded(1).0,
                attestation_queries: bounded(1).0,
                queries,
                followers: Arc::new(Followers::new(readers.epoch.clone(), &readers.status, sender)),
                request_budget: readers.request_budget,
                request_limiter: ClientRateLimiter::new(50_000),
                query_limiter: ClientRateLimiter::new(QUERIES_PER_SECOND),
                relays: Relays::default(),
                peer_poll: readers.peer_poll,
            },
            peer_limits: PeerLimits::new(4 * MIB, 5, readers.journal, requested_bodies),
            core_replicas,
            epoch: readers.epoch,
            last_heard: readers.last_heard,
            watchdog: readers.watchdog,
        };
        Self { ingress, status, evidence, executor_state, domain, core, executor: questions, connection, from_clients, _peer: peer }
    }

    fn signer(&self, id: u8) -> Signer {
        Signer::new(ReplicaId(id.into()), self.domain, secret(2 * id + 1))
    }

    /// Delivers `message` from replica `id` repeatedly, one per burst. Returns the number that reached the core.
    fn replica_sends(&mut self, id: u8, message: &Message, times: usize) -> usize {
        let (peer, lane, bytes) = (secret(2 * id + 2).public(), Lane::Votes, Bytes::from(codec::encode(message)));
        for _ in 0..times {
            let frame = Inbound::Frame { peer, connection: self.connection, lane, bytes: bytes.clone() };
            assert!(self.ingress.handle_replica_burst(vec![frame]));
        }
        self.core.try_iter().count()
    }

    fn client_sends(&mut self, key: u8, message: &ClientMessage, times: usize) {
        let (peer, lane, bytes) = (secret(key).public(), Lane::Votes, Bytes::from(codec::encode(message)));
        for _ in 0..times {
            let frame = Inbound::Frame { peer, connection: self.connection, lane, bytes: bytes.clone() };
            assert!(self.ingress.clients.handle(&self.ingress.context, vec![frame]));
        }
    }

    fn refused(&self, reason: &str) -> u64 {
        self.ingress.context.refusals.by_reason().get(reason).copied().unwrap_or(0)
    }

    /// A request of client 100, signed with this key.
    fn request(&self, bytes: usize, key: u8) -> Signed<Request> {
        let client = ClientId(secret(100).public());
        let request = Request { client, timestamp: Timestamp(1), operations: Blobs::new(&[vec![0; bytes]]) };
        sign_request(request, &self.domain, &secret(key))
    }

    /// A valid batch of 1 MiB.
    fn body(&self) -> Blob {
        let request = self.ingress.context.verifier.authenticator.verify_requests(vec![self.request(MIB, 100)]).remove(0).unwrap();
        Batch::of_verified(1, vec![request]).bytes().clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_proposals_are_budgeted_only_outside_the_current_view() {
    let mut fixture = Fixture::new().await;
    let body = fixture.body();
    let propose = |fixture: &Fixture, id: u8| {
        let (view, sequence, digest) = (View(id.into()), SequenceNumber(1), batch_digest(&body));
        let header = fixture.signer(id).sign(PrePrepare { view, sequence, digest, replica: ReplicaId(id.into()) }).into_inner();
        Message::PrePrepare { header, body: body.clone() }
    };
    let (current, next_view) = (propose(&fixture, 0), propose(&fixture, 1));
    let (peer, lane, bytes) = (secret(2).public(), Lane::Votes, Bytes::from(codec::encode(&current)));
    let burst = vec![Inbound::Frame { peer, connection: fixture.connection, lane, bytes }; 64];
    assert!(fixture.ingress.handle_replica_burst(burst));
    assert_eq!(fixture.core.try_iter().count(), 19, "a burst is limited in bytes on any lane");
    let verified = fixture.replica_sends(1, &next_view, 100);
    assert!((15..100).contains(&verified), "{verified}");
    assert_eq!(fixture.replica_sends(0, &current, 100), 100);
    let heartbeat = Message::Heartbeat { view: View(0), counter: 1 };
    assert_eq!(fixture.replica_sends(1, &heartbeat, 100), 100, "the replica's other messages still pass");
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_unsolicited_bodies_are_budgeted() {
    let mut fixture = Fixture::new().await;
    let body = Message::Body(fixture.body());
    let verified = fixture.replica_sends(1, &body, 100);
    assert!((15..100).contains(&verified), "{verified}");
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_large_relayed_requests_do_not_fill_a_burst() {
    let mut fixture = Fixture::new().await;
    let (peer, lane, bytes) =
        (secret(2).public(), Lane::Votes, Bytes::from(codec::encode(&Message::Request(fixture.request(MIB, 100)))));
    assert!(fixture.ingress.handle_replica_burst(vec![Inbound::Frame { peer, connection: fixture.connection, lane, bytes }; 64]));
    assert_eq!(fixture.core.try_iter().count(), 19);
}

/// A proposal by replica 0 whose body does not decode as a batch.
fn invalid_batch(fixture: &Fixture, view: u64, bytes: usize) -> (Signed<PrePrepare>, Blob) {
    let body = Blob::from(vec![1; bytes]);
    let (digest, replica) = (batch_digest(&body), ReplicaId(0));
    let header = PrePrepare { view: View(view), sequence: SequenceNumber(1), digest, replica };
    (fixture.signer(0).sign(header).into_inner(), body)
}

/// Over a slow link a correct replica answers each status with many batches that have meanwhile arrived (R23).
#[tokio::test(flavor = "multi_thread")]
async fn r19_throttled_messages_are_not_counted_as_refusals() {
    let mut fixture = Fixture::new().await;
    let (view, sequence, digest) = (View(0), SequenceNumber(1), Digest::ZERO);
    let commit = |id: u8| {
        let replica = ReplicaId(id.into());
        (replica, fixture.signer(id).sign(Commit { view, sequence, digest, replica }).signature())
    };
    let certificate = CommitCertificate { view, sequence, digest, commits: [0, 1, 2].map(commit).to_vec() };
    let passed = fixture.replica_sends(1, &Message::Committed { certificate, body: Blob::default() }, 1000);
    assert!((640..1000).contains(&passed), "{passed}");
    assert_eq!(fixture.ingress.context.refusals.by_replica(), BTreeMap::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_known_evidence_is_not_verified_again() {
    let mut fixture = Fixture::new().await;
    let proof = |fixture: &Fixture, view| {
        let (header, body) = invalid_batch(fixture, view, 1);
        Message::Evidence(Evidence::InvalidBatch(header, body))
    };
    let (peer, lane, bytes) = (secret(2).public(), Lane::Votes, Bytes::from(codec::encode(&proof(&fixture, 0))));
    let burst = vec![Inbound::Frame { peer, connection: fixture.connection, lane, bytes }; 20];
    assert!(fixture.ingress.handle_replica_burst(burst));
    assert_eq!(fixture.core.try_iter().count(), 1);
    let verified = [0, 4, 8, 12, 16].map(|view| fixture.replica_sends(2, &proof(&fixture, view), 2));
    assert_eq!(verified, [0, 1, 1, 1, 0]);
}

/// Replica 1's VIEW-CHANGE and NEW-VIEW for view 1, both signed with this key.
fn view_messages(fixture: &Fixture, key: u8) -> [Message; 2] {
    let change = |id: u8| ViewChange { view: View(1), stable: None, prepared: vec![], replica: ReplicaId(id.into()) };
    let view_changes = (0..3).map(|id| fixture.signer(id).sign(change(id)).into_inner()).collect();
    let new_view = NewView { view: View(1), view_changes, pre_prepares: vec![], replica: ReplicaId(1) };
    let signer = Signer::new(ReplicaId(1), fixture.domain, secret(key));
    [Message::ViewChange(signer.sign(change(1)).into_inner()), Message::NewView(signer.sign(new_view).into_inner())]
}

#[tokio::test(flavor = "multi_thread")]
async fn r11_retransmitted_view_messages_reach_the_core_but_are_verified_once_per_epoch() {
    let mut fixture = Fixture::new().await;
    let [change, new_view] = view_messages(&fixture, 3);
    for verifications in [2, 4] {
        assert_eq!(fixture.replica_sends(1, &change, 5), 5);
        assert_eq!([0, 1, 2].map(|id| fixture.replica_sends(id, &new_view, 5)), [5; 3]);
        assert_eq!(fixture.ingress.context.meters.verify_bursts.get(), verifications);
        fixture.ingress.context.verifier.enter_epoch(&Chain::new(genesis()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r11_a_known_view_message_is_refused_with_a_bad_signature_or_from_the_wrong_sender() {
    let mut fixture = Fixture::new().await;
    let (valid, forged) = (view_messages(&fixture, 3), view_messages(&fixture, 99));
    assert_eq!(valid.each_ref().map(|message| fixture.replica_sends(1, message, 1)), [1, 1]);
    assert_eq!(forged.each_ref().map(|message| fixture.replica_sends(1, message, 2)), [0, 0]);
    assert_eq!(valid.each_ref().map(|message| fixture.replica_sends(2, message, 1)), [0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_primary_with_invalid_batches_is_throttled() {
    let mut fixture = Fixture::new().await;
    let (header, body) = invalid_batch(&fixture, 0, MIB);
    let verified = fixture.replica_sends(0, &Message::PrePrepare { header, body }, 100);
    assert!((1..20).contains(&verified), "{verified}");
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_replica_with_bad_signatures_is_throttled() {
    let mut fixture = Fixture::new().await;
    let (view, sequence, digest) = (View(0), SequenceNumber(1), Digest::ZERO);
    let vote = |fixture: &Fixture, key: u8, replica| {
        let signer = Signer::new(replica, fixture.domain, secret(key));
        Message::Commit(signer.sign(Commit { view, sequence, digest, replica }).into_inner())
    };
    let (forged, valid) = (vote(&fixture, 99, ReplicaId(1)), vote(&fixture, 5, ReplicaId(2)));
    fixture.replica_sends(1, &forged, 1000);
    assert!((10..1000).contains(&fixture.refused("bad_signature")), "{}", fixture.refused("bad_signature"));
    assert_eq!(fixture.replica_sends(2, &valid, 100), 100);
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_client_with_bad_signatures_is_throttled_and_others_are_not() {
    let mut fixture = Fixture::new().await;
    let (forged, valid) = (fixture.request(1, 99), fixture.request(1, 100));
    fixture.client_sends(101, &ClientMessage::Request(forged), 1000);
    assert!((10..1000).contains(&fixture.refused("BadSignature")), "{}", fixture.refused("BadSignature"));
    let busy = fixture.refused("Busy");
    fixture.client_sends(103, &ClientMessage::Request(valid), 100);
    assert_eq!(fixture.refused("Busy"), busy);
    assert_eq!(fixture.ingress.context.meters.requests_received.get(), 1100, "refused ones included");
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_client_queries_are_rate_limited() {
    let mut fixture = Fixture::new().await;
    fixture.client_sends(101, &ClientMessage::Report { query: 1 }, 5000);
    assert!(fixture.refused("throttled") > 1000, "{}", fixture.refused("throttled"));
}

/// `pbft doctor` queries twice and reports only findings that the second answer confirms.
#[tokio::test(flavor = "multi_thread")]
async fn second_query_after_large_evidence_is_answered() {
    let mut fixture = Fixture::new().await;
    let body = fixture.body();
    let (view, sequence, digest, replica) = (View(0), SequenceNumber(1), batch_digest(&body), ReplicaId(0));
    let header = fixture.signer(0).sign(PrePrepare { view, sequence, digest, replica }).into_inner();
    *fixture.evidence.current_mut() = vec![Evidence::InvalidBatch(header, body); 3];
    for query in [1, 3] {
        fixture.client_sends(101, &ClientMessage::Evidence { query }, 1);
        fixture.client_sends(101, &ClientMessage::Report { query: query + 1 }, 1);
    }
    assert_eq!(fixture.refused("throttled"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_client_queries_leave_queue_capacity_for_replicas() {
    let mut fixture = Fixture::new().await;
    let client = ClientId(secret(100).public());
    fixture.client_sends(101, &ClientMessage::RequestStatus { query: 1, client, timestamp: Timestamp(1) }, 100);
    fixture.replica_sends(1, &Message::FetchState(FetchState::Outline { sequence: SequenceNumber(64) }), 1);
    let asked = fixture
        .executor
        .try_iter()
        .filter(|asked| matches!(asked, ExecutorMessage::FromPeer(_, ExecutorCommand::Fetch { .. })))
        .count();
    assert_eq!(asked, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_replica_reconnects_are_budgeted() {
    let mut fixture = Fixture::new().await;
    let (peer, hello) = (secret(4).public(), Bytes::from_static(b"hello"));
    for _ in 0..1000 {
        let up = Inbound::Up { peer, connection: fixture.connection, hello: hello.clone() };
        assert!(fixture.ingress.handle_replica_burst(vec![up]));
    }
    let passed = fixture.core.try_iter().count();
    assert!((10..1000).contains(&passed), "{passed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn r33_only_a_new_vote_for_the_log_is_left_to_the_core_and_it_stays_behind_its_proposal() {
    let mut fixture = Fixture::new().await;
    fixture.status.set_current(ReplicaStatus { active: true, ..ReplicaStatus::default() });
    let (header, body) = invalid_batch(&fixture, 0, 1);
    let commit = |view, sequence| {
        let vote = Commit { view: View(view), sequence: SequenceNumber(sequence), digest: Digest::ZERO, replica: ReplicaId(0) };
        Message::Commit(fixture.signer(0).sign(vote).into_inner())
    };
    let messages =
        [Message::PrePrepare { header, body }, commit(0, 1), commit(0, 1), commit(1, 2), commit(0, 1 << 40), commit(0, 2)];
    let (peer, connection) = (secret(2).public(), fixture.connection);
    let frames =
        messages.map(|message| Inbound::Frame { peer, connection, lane: Lane::Votes, bytes: codec::encode(&message).into() });
    assert!(fixture.ingress.handle_replica_burst(frames.to_vec()));
    let is_deferred: Vec<_> = fixture.core.try_iter().map(|message| matches!(message, CoreMessage::Vote { .. })).collect();
    assert_eq!(is_deferred, [false, true, false, false, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_a_common_wire_version_is_refused() {
    let fixture = Fixture::new().await;
    let Ingress { epoch, context, .. } = fixture.ingress;
    let handshake = ReplicaHandshake::new(secret(8).public(), &genesis(), epoch, context.status, context.refusals);
    for (wire_max, is_accepted) in [(8, false), (9, true)] {
        let (peer, role) = (secret(2).public(), Role::Replica { replica: ReplicaId(0), status: None });
        let hello = codec::encode(&Hello { wire_min: 1, wire_max, ..Hello::new(fixture.domain.cluster, role) });
        assert_eq!(handshake.accept_greeting(&peer, Class::Replica, &hello).is_ok(), is_accepted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_relayed_queries_are_limited_for_each_client_and_for_each_relay() {
    let mut fixture = Fixture::new().await;
    // Each of these queries that is answered reaches the core's queue for clients.
    let relayed = RelayedQuery::new(7, &ClientMessage::Report { query: CHECKPOINT_QUERY }).unwrap();
    let brought = Message::Relay(Relay::Query { ticket: 0, query: relayed.clone() });
    for relay in [0, 1] {
        assert_eq!(fixture.replica_sends(relay, &brought, 1000), 0);
        assert_eq!(fixture.from_clients.try_iter().count(), 400);
    }
    for (replica, throttled) in [(0, 50), (1, 100)] {
        let to = secret(2 * replica + 2).public();
        fixture.client_sends(101, &ClientMessage::Relay { query: 1, to, relayed: relayed.clone() }, 150);
        assert_eq!(fixture.refused("throttled"), throttled);
    }
}

/// A query to replica 0 at time zero.
fn query_to_relay(fixture: &Fixture, client: u8, is_operator: bool) -> OpenQuery {
    let (client, to) = (secret(client).public(), secret(2).public());
    OpenQuery { connection: fixture.connection, client, is_operator, query: 1, to, arrived_at: Duration::ZERO }
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_a_liar_cannot_flood_a_client_through_a_relay() {
    let open = query_to_relay(&Fixture::new().await, 101, false);
    let mut relays = Relays::default();
    let [first, second, third, fourth] = [(); 4].map(|()| relays.issue_ticket(open, 0).unwrap());
    let mut passes =
        |from, ticket, bytes, seconds| relays.redeem_ticket(from, ticket, bytes, Duration::from_secs(seconds)).is_some();
    assert!(!passes(secret(4).public(), first, 1, 1), "another replica was asked");
    assert!(passes(open.to, first, 4 * MIB, 1));
    assert!(!passes(open.to, first, 1, 1), "a query has one answer");
    assert!(!passes(open.to, second, 4 * MIB, 1), "the first large answer has used up the rate");
    assert!(passes(open.to, third, 1, 10));
    assert!(!passes(open.to, fourth, 1, 11), "the ticket has expired");
}

#[tokio::test(flavor = "multi_thread")]
async fn r19_clients_cannot_use_up_the_relaying_that_operators_need() {
    let fixture = Fixture::new().await;
    let mut relays = Relays::default();
    let passed = [(101, false), (103, false), (105, false), (107, true)].map(|(client, is_operator)| {
        let open = query_to_relay(&fixture, client, is_operator);
        (0..150).filter_map(|_| relays.issue_ticket(open, 0)).count()
    });
    assert_eq!(passed, [100, 100, 0, 100]);
}

#[tokio::test]
async fn a_report_covers_the_batches_that_the_executor_has_answered_while_the_core_is_blocked() {
    let fixture = Fixture::new().await;
    fixture.status.set_current(ReplicaStatus { executed: SequenceNumber(6), ..ReplicaStatus::default() });
    fixture.executor_state.set_executed(SequenceNumber(7));
    assert_eq!(fixture.ingress.clients.queries.inspector.report().executed, SequenceNumber(7));
}
