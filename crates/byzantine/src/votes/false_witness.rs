//! The `false-witness` strategy: makes false accusations and false recovery responses.
//!
//! It accuses correct replicas with invalid evidence of every kind. It shows recovering replicas votes that they never cast, and
//! replays its previous recovery response.

use crate::support::{Context, Recent, send_to, with_signature};
use pbft_crypto::Digest;
use pbft_crypto::seeded::Rng;
use pbft_message::{
    Blob, Body, Checkpoint, Commit, Evidence, Message, NULL_DIGEST, NewView, PrePrepare, Prepare, RecoveryResponse, ReplicaId,
    SequenceNumber, Signed, Statement, StatementKey, StatementKind, View, ViewChange, Votes, batch_digest,
};
use pbft_protocol::{Outbound, Traffic};
use std::collections::BTreeMap;

/// The distance of an invented vote: this many checkpoints, and this many full rotations of the primary.
const AHEAD: u64 = 1000;
/// The number of statements of each kind to remember.
const KEPT: usize = 24;

pub fn outbound(context: &Context) -> Outbound {
    let rng = Rng::new(context.seed);
    let (received, bodies) = (BTreeMap::new(), Recent::new(KEPT));
    let mut strategy = FalseWitness { context: context.clone(), rng, received, bodies, last_response: BTreeMap::new() };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => {
            strategy.on_receive(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => send_to(to, strategy.on_send(to, *message)),
        other => other.unchanged(),
    })
}

struct FalseWitness {
    context: Context,
    rng: Rng,
    /// Statements received from peers.
    received: BTreeMap<StatementKind, Recent<StatementKey, Statement>>,
    bodies: Recent<Digest, Blob>,
    /// The last recovery response sent to each replica.
    last_response: BTreeMap<ReplicaId, RecoveryResponse>,
}

impl FalseWitness {
    fn on_receive(&mut self, message: &Message) {
        let statement = match message {
            Message::PrePrepare { header, body } => {
                self.bodies.get_or(header.digest, || body.clone());
                Statement::PrePrepare(header.clone())
            }
            Message::Prepare { prepare, .. } => Statement::Prepare(prepare.clone()),
            Message::Commit(commit) => Statement::Commit(commit.clone()),
            Message::ViewChange(change) => Statement::ViewChange(Box::new(change.clone())),
            Message::NewView(new_view) => Statement::NewView(Box::new(new_view.clone())),
            _ => return,
        };
        let key = statement.key();
        self.received.entry(key.kind).or_insert_with(|| Recent::new(KEPT)).get_or(key, || statement);
    }

    fn on_send(&mut self, to: ReplicaId, leaving: Message) -> Vec<Message> {
        match leaving {
            Message::Witness(honest) => {
                let asked = honest.asked;
                let mut responses: Vec<RecoveryResponse> =
                    self.false_votes(to).map(|votes| RecoveryResponse { asked, votes }).into();
                // The previous response is stale if the receiver has restarted since.
                responses.extend(self.last_response.insert(to, (*honest).clone()));
                responses.push(*honest);
                responses.into_iter().map(|response| Message::Witness(Box::new(response))).collect()
            }
            Message::Status(status) => {
                let evidence = self.accusation().map(Message::Evidence);
                std::iter::once(Message::Status(status)).chain(evidence).collect()
            }
            other => vec![other],
        }
    }

    /// False vote reports for `replica`: another replica's real commit, and five forgeries under its own id.
    fn false_votes(&self, replica: ReplicaId) -> [Votes; 6] {
        let genesis = self.context.authenticator.genesis();
        let (sequence, digest) = (SequenceNumber(genesis.parameters.checkpoint_interval.saturating_mul(AHEAD)), NULL_DIGEST);
        // A view in which the receiver is the primary. Votes use the view after it.
        let led = View(AHEAD.saturating_mul(genesis.replica_count() as u64).saturating_add(replica.0.into()));
        let (view, prepared) = (led.next(), Vec::new());
        let other = self.of_kind(StatementKind::Commit).find_map(|(key, statement)| match statement {
            Statement::Commit(commit) if key.signer != replica => Some(commit.clone()),
            _ => None,
        });
        let none = Votes::default;
        [
            Votes { commit: other, ..none() },
            Votes { pre_prepare: self.impersonate(PrePrepare { view: led, sequence, digest, replica }), ..none() },
            Votes { prepare: self.impersonate(Prepare { view, sequence, digest, replica }), ..none() },
            Votes { commit: self.impersonate(Commit { view, sequence, digest, replica }), ..none() },
            Votes { checkpoint: self.impersonate(Checkpoint { sequence, digest, replica }), ..none() },
            Votes { view_change: self.impersonate(ViewChange { view, stable: None, prepared, replica }), ..none() },
        ]
    }

    /// Signs a body that names another replica with this replica's key.
    fn impersonate<T: Body + Clone>(&self, body: T) -> Option<Signed<T>> {
        with_signature(&body, self.context.signer.sign(body.clone()).signature())
    }

    fn of_kind(&self, kind: StatementKind) -> impl Iterator<Item = (&StatementKey, &Statement)> {
        self.received.get(&kind).into_iter().flat_map(Recent::iter)
    }

    /// A random remembered statement by another replica.
    fn pick(&mut self, kind: StatementKind, matches: impl Fn(&StatementKey) -> bool) -> Option<Statement> {
        let own = self.context.signer.replica();
        let known: Vec<Statement> =
            self.of_kind(kind).filter(|(key, _)| key.signer != own && matches(key)).map(|(_, signed)| signed.clone()).collect();
        self.rng.choose(&known).cloned()
    }

    fn accusation(&mut self) -> Option<Evidence> {
        use StatementKind as Kind;
        match self.rng.below(8) {
            0 => self.pair(Kind::PrePrepare),
            1 => self.pair(Kind::Prepare),
            2 => self.pair(Kind::Commit),
            3 => self.pair(Kind::ViewChange),
            4 => self.pair(Kind::NewView),
            5 => {
                // The two messages may come from the same replica or from different ones.
                let Statement::Commit(commit) = self.pick(Kind::Commit, |_| true)? else { return None };
                let signer = (self.rng.below(3) > 0).then_some(commit.replica);
                let change = self.pick(Kind::ViewChange, |key| signer.is_none_or(|signer| signer == key.signer))?;
                let Statement::ViewChange(change) = change else { return None };
                Some(Evidence::HiddenPrepared(commit, change))
            }
            6 => {
                let Statement::PrePrepare(header) = self.pick(Kind::PrePrepare, |_| true)? else { return None };
                let junk = Blob::from(b"no batch at all".as_slice());
                match self.rng.below(3) {
                    0 => Some(Evidence::InvalidBatch(header.clone(), self.bodies.get(&header.digest)?.clone())),
                    1 => Some(Evidence::InvalidBatch(header, junk)),
                    _ => {
                        let invented = PrePrepare { digest: batch_digest(&junk), ..*header };
                        Some(Evidence::InvalidBatch(self.impersonate(invented)?, junk))
                    }
                }
            }
            _ => match self.pick(Kind::NewView, |_| true)? {
                Statement::NewView(new_view) => Some(Evidence::FalseNewView(new_view)),
                _ => None,
            },
        }
    }

    /// A pair that proves nothing: one statement twice, two unrelated statements of one replica, or a statement and a forgery.
    fn pair(&mut self, kind: StatementKind) -> Option<Evidence> {
        let first = self.pick(kind, |_| true)?;
        let key = first.key();
        let second = match self.rng.below(3) {
            0 => first.clone(),
            1 => self.pick(kind, |other| other.signer == key.signer && *other != key)?,
            _ => self.altered(&first)?,
        };
        Some(match (first, second) {
            (Statement::PrePrepare(a), Statement::PrePrepare(b)) => Evidence::PrePrepares(a, b),
            (Statement::Prepare(a), Statement::Prepare(b)) => Evidence::Prepares(a, b),
            (Statement::Commit(a), Statement::Commit(b)) => Evidence::Commits(a, b),
            (Statement::ViewChange(a), Statement::ViewChange(b)) => Evidence::ViewChanges(Box::new((*a, *b))),
            (Statement::NewView(a), Statement::NewView(b)) => Evidence::NewViews(Box::new((*a, *b))),
            _ => return None,
        })
    }

    fn altered(&self, statement: &Statement) -> Option<Statement> {
        match statement {
            Statement::PrePrepare(signed) => {
                self.impersonate(PrePrepare { digest: NULL_DIGEST, ..**signed }).map(Statement::PrePrepare)
            }
            Statement::Prepare(signed) => self.impersonate(Prepare { digest: NULL_DIGEST, ..**signed }).map(Statement::Prepare),
            Statement::Commit(signed) => self.impersonate(Commit { digest: NULL_DIGEST, ..**signed }).map(Statement::Commit),
            Statement::ViewChange(signed) => {
                let other = ViewChange { stable: None, prepared: Vec::new(), ..(***signed).clone() };
                self.impersonate(other).map(|signed| Statement::ViewChange(Box::new(signed)))
            }
            Statement::NewView(signed) => {
                let other = NewView { pre_prepares: Vec::new(), ..(***signed).clone() };
                self.impersonate(other).map(|signed| Statement::NewView(Box::new(signed)))
            }
            Statement::Checkpoint(_) => None,
        }
    }
}
