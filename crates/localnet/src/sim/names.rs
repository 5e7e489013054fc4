//! The names of requests and batches, and the words for messages and records.

use pbft_crypto::Digest;
use pbft_message::{
    Batch, Blob, CommitCertificate, EvidenceKind, Message, NULL_DIGEST, NewView, ReplicaId, Request, SequenceNumber, View,
    ViewChange, batch_digest,
};
use pbft_protocol::agreement::Record;
use std::collections::BTreeMap;

/// The name of each batch that has been proposed: those of its requests, joined by `+`.
#[derive(Default)]
pub struct Names(BTreeMap<Digest, String>);

impl Names {
    pub fn learn(&mut self, batch: &Batch) {
        let requests: Vec<String> = batch.requests().iter().map(|request| request_name(request)).collect();
        self.0.insert(batch.digest(), requests.join("+"));
    }

    pub fn of(&self, digest: Digest) -> &str {
        if digest == NULL_DIGEST { "null" } else { self.0.get(&digest).map_or("?", String::as_str) }
    }

    /// Describes a message. Returns `None` for those that replicas send periodically.
    pub fn message(&self, message: &Message) -> Option<String> {
        Some(match message {
            Message::Request(request) => format!("REQUEST({})", request_name(request)),
            Message::PrePrepare { header, .. } => {
                format!("PRE-PREPARE({})", self.slot(header.view, header.sequence, header.digest))
            }
            Message::Prepare { prepare, .. } => format!("PREPARE({})", self.slot(prepare.view, prepare.sequence, prepare.digest)),
            Message::Commit(commit) => format!("COMMIT({})", self.slot(commit.view, commit.sequence, commit.digest)),
            Message::Checkpoint(checkpoint) => format!("CHECKPOINT(seq {})", checkpoint.sequence),
            Message::Suspect { view } => format!("SUSPECT(view {view})"),
            Message::Pace(pace) => format!("PACE(wish for view {})", pace.wish?),
            Message::ViewChange(change) => self.view_change(change),
            Message::NewView(new_view) => self.new_view(new_view),
            Message::Committed { certificate, .. } | Message::Certified(certificate) => self.certificate(certificate),
            Message::Stable(certificate) => format!("the stable certificate for seq {}", certificate.sequence),
            Message::FetchBody { digest } => format!("FETCH-BODY({})", self.of(*digest)),
            Message::Body(body) => self.body(body),
            Message::Evidence(evidence) => format!("EVIDENCE(against {})", evidence.accused().0),
            Message::Witness(_) => "RECOVERY-RESPONSE".to_owned(),
            _ => return None,
        })
    }

    /// Describes a record. Returns `None` for those that only mark the journal.
    pub fn record(&self, record: &Record) -> Option<String> {
        let kind = match record {
            Record::Body(body) => return Some(self.body(body)),
            Record::PrePrepare(_) => "PRE-PREPARE",
            Record::Prepare(_) => "PREPARE",
            Record::Prepared(_) => "the prepared certificate",
            Record::Commit(_) => "COMMIT",
            Record::Committed(_) => "the commit certificate",
            Record::Checkpoint(_) => "CHECKPOINT",
            Record::Stable(_) => "the stable certificate",
            Record::ViewChange(_) => "VIEW-CHANGE",
            Record::NewView(_) => "NEW-VIEW",
            Record::Evidence(_) => "EVIDENCE",
            _ => return None,
        };
        Some(kind.to_owned())
    }

    fn slot(&self, view: View, sequence: SequenceNumber, digest: Digest) -> String {
        format!("view {view}, seq {sequence}, {}", self.of(digest))
    }

    fn body(&self, body: &Blob) -> String {
        format!("BODY({})", self.of(batch_digest(body)))
    }

    fn certificate(&self, certificate: &CommitCertificate) -> String {
        format!("the commit certificate for {} at seq {}", self.of(certificate.digest), certificate.sequence)
    }

    fn view_change(&self, change: &ViewChange) -> String {
        let mut parts = vec![format!("view {}", change.view)];
        parts.extend(change.stable.iter().map(|stable| format!("stable at seq {}", stable.sequence)));
        for entry in &change.prepared {
            let verb = if entry.is_vote() { "voted for" } else { "prepared" };
            parts.push(format!("{verb} {} at seq {} in view {}", self.of(entry.digest), entry.sequence, entry.view));
        }
        if change.prepared.is_empty() {
            parts.push("nothing prepared".to_owned());
        }
        format!("VIEW-CHANGE({})", parts.join(", "))
    }

    fn new_view(&self, new_view: &NewView) -> String {
        let senders = list(new_view.view_changes.iter().map(|change| change.replica));
        let proposals = new_view.pre_prepares.iter().map(|header| format!("{} at seq {}", self.of(header.digest), header.sequence));
        let proposals =
            if new_view.pre_prepares.is_empty() { "nothing".to_owned() } else { Vec::from_iter(proposals).join(" and ") };
        format!("NEW-VIEW(view {}, VIEW-CHANGEs of {senders}, proposes {proposals})", new_view.view)
    }
}

/// A request's only operation is its name.
pub fn request_name(request: &Request) -> String {
    request.operations.each().map(String::from_utf8_lossy).collect()
}

pub fn list(replicas: impl IntoIterator<Item = ReplicaId>) -> String {
    Vec::from_iter(replicas.into_iter().map(|replica| replica.to_string())).join(" ")
}

pub const fn lie(kind: EvidenceKind) -> &'static str {
    match kind {
        EvidenceKind::TwoPrePrepares => "signed two different PRE-PREPAREs",
        EvidenceKind::TwoPrepares => "signed two different PREPAREs",
        EvidenceKind::TwoCommits => "signed two different COMMITs",
        EvidenceKind::TwoViewChanges => "signed two different VIEW-CHANGEs",
        EvidenceKind::TwoNewViews => "signed two different NEW-VIEWs",
        EvidenceKind::HiddenPrepared => "hid a prepared batch",
        EvidenceKind::InvalidBatch => "proposed an invalid batch",
        EvidenceKind::FalseNewView => "sent a false NEW-VIEW",
    }
}
