//! Converts journal records to JSON.

use pbft_crypto::Digest;
use pbft_message::{SequenceNumber, SignatureList, View, batch_digest};
use pbft_protocol::agreement::Record;
use pbft_storage::Location;
use serde_json::{Map, Value, json};

/// A record as one JSON object with its location, kind and fields.
pub fn line(location: Location<'_>, record: &Record) -> Value {
    let (kind, fields) = fields(record);
    let mut line = Map::from_iter([
        ("segment".to_owned(), json!(location.file)),
        ("offset".to_owned(), json!(location.offset)),
        ("kind".to_owned(), json!(kind)),
    ]);
    if let Value::Object(fields) = fields {
        line.extend(fields);
    }
    Value::Object(line)
}

fn fields(record: &Record) -> (&'static str, Value) {
    match record {
        Record::Opened(view) => ("opened", json!({ "view": view.0 })),
        Record::FastPath => ("fast_path", json!({})),
        Record::Body(body) => ("body", json!({ "digest": batch_digest(body).to_string(), "bytes": body.len() })),
        Record::PrePrepare(header) => ("pre_prepare", vote(header.view, header.sequence, header.digest, header.replica.0)),
        Record::Prepare(prepare) => ("prepare", vote(prepare.view, prepare.sequence, prepare.digest, prepare.replica.0)),
        Record::Prepared(of) => ("prepared", certificate(Some(of.view), of.sequence, of.digest, &of.prepares)),
        Record::Commit(commit) => ("commit", vote(commit.view, commit.sequence, commit.digest, commit.replica.0)),
        Record::Committed(of) => ("committed", certificate(Some(of.view), of.sequence, of.digest, &of.commits)),
        Record::Checkpoint(checkpoint) => {
            let digest = checkpoint.digest.to_string();
            ("checkpoint", json!({ "sequence": checkpoint.sequence.0, "digest": digest, "replica": checkpoint.replica.0 }))
        }
        Record::Stable(of) => ("stable", certificate(None, of.sequence, of.digest, &of.checkpoints)),
        Record::ViewChange(change) => {
            let prepared: Vec<u64> = change.certificates().map(|certificate| certificate.sequence.0).collect();
            let voted: Vec<u64> = change.votes().map(|vote| vote.sequence.0).collect();
            let (view, stable) = (change.view.0, change.low_watermark().0);
            (
                "view_change",
                json!({ "view": view, "stable": stable, "prepared": prepared, "voted": voted, "replica": change.replica.0 }),
            )
        }
        Record::NewView(new_view) => {
            let changes: Vec<u32> = new_view.view_changes.iter().map(|change| change.replica.0).collect();
            let proposed: Vec<u64> = new_view.pre_prepares.iter().map(|header| header.sequence.0).collect();
            let (view, replica) = (new_view.view.0, new_view.replica.0);
            ("new_view", json!({ "view": view, "view_changes": changes, "pre_prepares": proposed, "replica": replica }))
        }
        Record::Evidence(evidence) => {
            let (accused, view, sequence) = evidence.accused();
            let sequence = sequence.map(|sequence| sequence.0);
            let (id, lie) = (evidence.id().to_string(), evidence.kind().name());
            ("evidence", json!({ "id": id, "accused": accused.0, "lie": lie, "view": view.0, "sequence": sequence }))
        }
        Record::Halted(alarm) => ("halted", json!({ "reason": alarm.to_string() })),
        Record::Learner => ("learner", json!({})),
        Record::Repair => ("repair", json!({})),
        Record::Withdrawn(last) => ("withdrawn", json!({ "sequence": last.0 })),
        Record::Repaired => ("repaired", json!({})),
        Record::HandOff(hand_off) => {
            let (epoch, sequence) = (hand_off.epoch().0, hand_off.end().0);
            ("hand_off", json!({ "epoch": epoch, "sequence": sequence, "amendment": hand_off.change.change.amendment }))
        }
        Record::PastEvidence(epoch, evidence) => {
            let (id, lie) = (evidence.id().to_string(), evidence.kind().name());
            ("past_evidence", json!({ "id": id, "epoch": epoch.0, "accused": evidence.accused().0.0, "lie": lie }))
        }
    }
}

fn vote(view: View, sequence: SequenceNumber, digest: Digest, replica: u32) -> Value {
    json!({ "view": view.0, "sequence": sequence.0, "digest": digest.to_string(), "replica": replica })
}

fn certificate(view: Option<View>, sequence: SequenceNumber, digest: Digest, signatures: &SignatureList) -> Value {
    let signers: Vec<u32> = signatures.iter().map(|(replica, _)| replica.0).collect();
    let mut fields = json!({ "sequence": sequence.0, "digest": digest.to_string(), "signers": signers });
    if let (Some(view), Value::Object(fields)) = (view, &mut fields) {
        fields.insert("view".to_owned(), json!(view.0));
    }
    fields
}
