//! The verified evidence that the page shows and offers for download.

use crate::live_view::hub::Hub;
use crate::live_view::now;
use crate::live_view::summary::Summary;
use pbft_admin::ceremony::Names;
use pbft_admin::diagnosis::evidence::{Proof, file};
use pbft_crypto::PublicKey;
use pbft_message::{Chain, Configuration, Epoch, Evidence, Lie, ReplicaId, Statement};
use serde::Serialize;
use std::collections::BTreeSet;

/// Maximum number of proofs kept against one key.
const MAX_PER_KEY: usize = 8;

/// One proven offence. Its ids are those of `epoch`.
#[derive(Clone, Serialize)]
pub struct Item {
    id: String,
    epoch: Epoch,
    accused: ReplicaId,
    accused_key: Option<PublicKey>,
    /// Whether the accused key is still a member.
    is_member: bool,
    kind: &'static str,
    view: u64,
    sequence: Option<u64>,
    description: String,
    statements: Vec<SentStatement>,
    #[serde(skip)]
    lie: Lie,
}

#[derive(Clone, Serialize)]
struct SentStatement {
    #[serde(flatten)]
    summary: Summary,
    sent_to: BTreeSet<ReplicaId>,
}

/// One proof for each offence, in order of discovery.
#[derive(Default)]
pub struct Proofs(Vec<Item>);

impl Proofs {
    /// Keeps, announces and offers a piece of evidence if it is new and valid.
    pub fn add(&mut self, chain: &Chain, epoch: Epoch, evidence: Evidence, names: &Names, hub: &Hub) {
        let (lie, (accused, view, sequence)) = (evidence.lie(), evidence.accused());
        let key = chain.up_to(epoch).and_then(|chain| Some(chain.head().amended().replica(accused)?.signing_key));
        let is_known = self.0.iter().any(|item| (item.epoch, item.lie) == (epoch, lie));
        if is_known || self.0.iter().filter(|item| item.accused_key == key).count() >= MAX_PER_KEY {
            return;
        }
        let Ok(proof) = Proof::verify(chain, epoch, evidence) else { return };
        let sent = |statement| SentStatement { summary: Summary::of_statement(statement), sent_to: BTreeSet::new() };
        let (id, description) = (proof.evidence.id().to_string(), proof.describe(names));
        hub.offer_evidence(id.clone(), file::encode(chain.cluster_id(), &proof.evidence, proof.chain.hand_offs()).into());
        hub.event(now(), "evidence", chain.head().current_id(epoch, accused), Some(view), &format!("Proven: {description}."));
        self.0.push(Item {
            id,
            epoch,
            accused,
            accused_key: key,
            is_member: true,
            kind: proof.evidence.kind().name(),
            view: view.0,
            sequence: sequence.map(|sequence| sequence.0),
            description,
            statements: statements(&proof.evidence).iter().map(sent).collect(),
            lie,
        });
    }

    /// Adds the recipients that the trace knows by now. Its records may arrive after the evidence, and are later forgotten.
    pub fn learn_recipients(&mut self, recipients: impl Fn(&str) -> BTreeSet<ReplicaId>) {
        for SentStatement { summary, sent_to } in self.0.iter_mut().flat_map(|item| &mut item.statements) {
            sent_to.extend(summary.signature.iter().flat_map(|signature| recipients(signature)));
        }
    }

    pub fn accuses(&self, key: PublicKey) -> bool {
        self.0.iter().any(|item| item.accused_key == Some(key))
    }

    pub fn items(&self, current: &Configuration) -> Vec<Item> {
        let is_member = |item: &Item| item.accused_key.and_then(|key| current.replica_with(key)).is_some();
        self.0.iter().map(|item| Item { is_member: is_member(item), ..item.clone() }).collect()
    }
}

/// The signed messages of which the evidence consists.
fn statements(evidence: &Evidence) -> Vec<Statement> {
    match evidence.clone() {
        Evidence::PrePrepares(one, other) => [one, other].map(Statement::PrePrepare).into(),
        Evidence::Prepares(one, other) => [one, other].map(Statement::Prepare).into(),
        Evidence::Commits(one, other) => [one, other].map(Statement::Commit).into(),
        Evidence::ViewChanges(pair) => [pair.0, pair.1].map(Box::new).map(Statement::ViewChange).into(),
        Evidence::NewViews(pair) => [pair.0, pair.1].map(Box::new).map(Statement::NewView).into(),
        Evidence::HiddenPrepared(commit, change) => vec![Statement::Commit(commit), Statement::ViewChange(change)],
        Evidence::InvalidBatch(header, _) => vec![Statement::PrePrepare(header)],
        Evidence::FalseNewView(new_view) => vec![Statement::NewView(new_view)],
    }
}
