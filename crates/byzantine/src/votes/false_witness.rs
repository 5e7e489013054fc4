use crate::support::{Context, Recent, Rng, send_to, with_signature};
use pbft_crypto::Digest;
use pbft_message::{
    Blob, Body, Checkpoint, Commit, Evidence, Message, NULL_DIGEST, NewView, PrePrepare, Prepare, RecoveryResponse, ReplicaId,
    SequenceNumber, Signed, Statement, StatementKey, StatementKind, View, ViewChange, Votes, batch_digest,
};
use pbft_protocol::{Outbound, Traffic};
use std::collections::BTreeMap;

/// How far ahead an invented vote is, in checkpoints, and in turns of all as primary.
const AHEAD: u64 = 1000;
/// So many statements of a kind are remembered.
const KEPT: usize = 24;

/// Testifies falsely: accuses correct replicas with evidence of every kind that proves nothing, and tells those that come back
/// from their disks of votes that they never cast, and again what it sent an earlier start.
pub fn outbound(context: &Context) -> Outbound {
    let rng = Rng::new(context.seed, 0);
    let (received, bodies) = (BTreeMap::new(), Recent::new(KEPT));
    let mut witness = FalseWitness { context: context.clone(), rng, received, bodies, sent: BTreeMap::new() };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => {
            witness.on_receive(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => send_to(to, witness.on_send(to, *message)),
        other => other.unchanged(),
    })
}

struct FalseWitness {
    context: Context,
    rng: Rng,
    /// What others signed.
    received: BTreeMap<StatementKind, Recent<StatementKey, Statement>>,
    bodies: Recent<Digest, Blob>,
    /// The last answer to each replica's question.
    sent: BTreeMap<ReplicaId, RecoveryResponse>,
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
        let place = statement.key();
        self.received.entry(place.kind).or_insert_with(|| Recent::new(KEPT)).get_or(place, || statement);
    }

    fn on_send(&mut self, to: ReplicaId, leaving: Message) -> Vec<Message> {
        match leaving {
            Message::Witness(witness) => {
                let asked = witness.asked;
                let mut sent: Vec<RecoveryResponse> = self.inventions(to).map(|votes| RecoveryResponse { asked, votes }).into();
                // To another start the answer is a stale one.
                sent.extend(self.sent.insert(to, (*witness).clone()));
                sent.push(*witness);
                sent.into_iter().map(|sent| Message::Witness(Box::new(sent))).collect()
            }
            Message::Status(status) => {
                let evidence = self.accusation().map(Message::Evidence);
                std::iter::once(Message::Status(status)).chain(evidence).collect()
            }
            other => vec![other],
        }
    }

    /// Votes that the receiver never cast, under its name; and another's that was cast, as if it were its own.
    fn inventions(&self, replica: ReplicaId) -> [Votes; 6] {
        let genesis = self.context.authenticator.genesis();
        let (sequence, digest) = (SequenceNumber(genesis.parameters.checkpoint_interval.saturating_mul(AHEAD)), NULL_DIGEST);
        // One that the receiver leads, and the next one.
        let led = View(AHEAD.saturating_mul(genesis.replica_count() as u64).saturating_add(replica.0.into()));
        let (view, prepared) = (led.next(), Vec::new());
        let other = self.of(StatementKind::Commit).find_map(|(place, statement)| match statement {
            Statement::Commit(commit) if place.signer != replica => Some(commit.clone()),
            _ => None,
        });
        let none = Votes::default;
        [
            Votes { commit: other, ..none() },
            Votes { pre_prepare: self.in_another_name(PrePrepare { view: led, sequence, digest, replica }), ..none() },
            Votes { prepare: self.in_another_name(Prepare { view, sequence, digest, replica }), ..none() },
            Votes { commit: self.in_another_name(Commit { view, sequence, digest, replica }), ..none() },
            Votes { checkpoint: self.in_another_name(Checkpoint { sequence, digest, replica }), ..none() },
            Votes { view_change: self.in_another_name(ViewChange { view, stable: None, prepared, replica }), ..none() },
        ]
    }

    /// Its replica's words with this liar's signature.
    fn in_another_name<T: Body + Clone>(&self, words: T) -> Option<Signed<T>> {
        with_signature(&words, self.context.signer.sign(words.clone()).signature())
    }

    fn of(&self, kind: StatementKind) -> impl Iterator<Item = (&StatementKey, &Statement)> {
        self.received.get(&kind).into_iter().flat_map(Recent::iter)
    }

    /// Something that one of the others said.
    fn something(&mut self, kind: StatementKind, matches: impl Fn(&StatementKey) -> bool) -> Option<Statement> {
        let own = self.context.signer.replica();
        let known: Vec<Statement> =
            self.of(kind).filter(|(place, _)| place.signer != own && matches(place)).map(|(_, said)| said.clone()).collect();
        self.rng.one_of(&known).cloned()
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
                // Of one replica, or of two.
                let Statement::Commit(commit) = self.something(Kind::Commit, |_| true)? else { return None };
                let signer = (self.rng.below(3) > 0).then_some(commit.replica);
                let change = self.something(Kind::ViewChange, |place| signer.is_none_or(|signer| signer == place.signer))?;
                let Statement::ViewChange(change) = change else { return None };
                Some(Evidence::HiddenPrepared(commit, change))
            }
            6 => {
                let Statement::PrePrepare(header) = self.something(Kind::PrePrepare, |_| true)? else { return None };
                let junk = Blob::from(b"no batch at all".as_slice());
                match self.rng.below(3) {
                    0 => Some(Evidence::InvalidBatch(header.clone(), self.bodies.get(&header.digest)?.clone())),
                    1 => Some(Evidence::InvalidBatch(header, junk)),
                    _ => {
                        let invented = PrePrepare { digest: batch_digest(&junk), ..*header };
                        Some(Evidence::InvalidBatch(self.in_another_name(invented)?, junk))
                    }
                }
            }
            _ => match self.something(Kind::NewView, |_| true)? {
                Statement::NewView(new_view) => Some(Evidence::FalseNewView(new_view)),
                _ => None,
            },
        }
    }

    /// One statement twice, two of one replica that stand at different places, or one beside an invented one in the same name.
    fn pair(&mut self, kind: StatementKind) -> Option<Evidence> {
        let first = self.something(kind, |_| true)?;
        let place = first.key();
        let second = match self.rng.below(3) {
            0 => first.clone(),
            1 => self.something(kind, |other| other.signer == place.signer && *other != place)?,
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
            Statement::PrePrepare(said) => {
                self.in_another_name(PrePrepare { digest: NULL_DIGEST, ..**said }).map(Statement::PrePrepare)
            }
            Statement::Prepare(said) => self.in_another_name(Prepare { digest: NULL_DIGEST, ..**said }).map(Statement::Prepare),
            Statement::Commit(said) => self.in_another_name(Commit { digest: NULL_DIGEST, ..**said }).map(Statement::Commit),
            Statement::ViewChange(said) => {
                let other = ViewChange { stable: None, prepared: Vec::new(), ..(***said).clone() };
                self.in_another_name(other).map(|said| Statement::ViewChange(Box::new(said)))
            }
            Statement::NewView(said) => {
                let other = NewView { pre_prepares: Vec::new(), ..(***said).clone() };
                self.in_another_name(other).map(|said| Statement::NewView(Box::new(said)))
            }
            Statement::Checkpoint(_) => None,
        }
    }
}
