//! Formats messages for the trace.

use pbft_message::{Message, StateReply};

/// Formats a message for the trace.
pub fn describe(message: &Message) -> String {
    let name = message.name();
    match message {
        Message::PrePrepare { header, .. } => {
            format!(
                "{name} view {} sequence {} digest {} by {}",
                header.view,
                header.sequence,
                header.digest.short(),
                header.replica
            )
        }
        Message::Prepare { prepare, .. } => {
            format!("{name} view {} sequence {} digest {}", prepare.view, prepare.sequence, prepare.digest.short())
        }
        Message::Commit(commit) => {
            format!("{name} view {} sequence {} digest {}", commit.view, commit.sequence, commit.digest.short())
        }
        Message::Checkpoint(checkpoint) => format!("{name} sequence {} digest {}", checkpoint.sequence, checkpoint.digest.short()),
        Message::ViewChange(change) => {
            let prepared: Vec<String> = change
                .prepared
                .iter()
                .map(|prepared| format!("{}@{} {}", prepared.sequence, prepared.view, prepared.digest.short()))
                .collect();
            format!("{name} to {} from h {} prepared [{}]", change.view, change.low_watermark(), prepared.join(", "))
        }
        Message::NewView(new_view) => {
            let senders: Vec<u32> = new_view.view_changes.iter().map(|change| change.replica.0).collect();
            let proposals: Vec<String> =
                new_view.pre_prepares.iter().map(|header| format!("{} {}", header.sequence, header.digest.short())).collect();
            format!("{name} {} by {} from {senders:?}: [{}]", new_view.view, new_view.replica, proposals.join(", "))
        }
        Message::Pace(pace) => format!("{pace:?}"),
        Message::Suspect { view } => format!("{name} view {view}"),
        Message::Heartbeat { view, counter } => format!("{name} view {view} counter {counter}"),
        Message::Status(status) => format!(
            "{name} view {}{} h {} executed {}",
            status.view,
            if status.active { "" } else { " (changing)" },
            status.low_watermark,
            status.executed
        ),
        Message::Notice(notice) => format!("{name} {notice:?}"),
        Message::Committed { certificate, .. } | Message::Certified(certificate) => {
            format!("{name} sequence {} in view {} digest {}", certificate.sequence, certificate.view, certificate.digest.short())
        }
        Message::Stable(certificate) => format!("{name} sequence {}", certificate.sequence),
        Message::FetchState(question) => format!("{name} {question:?}"),
        Message::State(StateReply::Outline { state, .. }) => format!("{name}: outline of {}", state.sequence),
        Message::State(StateReply::Chunks { sequence, pieces, .. }) => format!("{name}: {} pieces of {sequence}", pieces.len()),
        Message::State(StateReply::Gone { sequence, newest }) => format!("{name}: {sequence} is gone, the newest is {newest}"),
        Message::FetchBody { digest } => format!("{name} {}", digest.short()),
        Message::Evidence(evidence) => format!("{name} {:?} against {}", evidence.kind(), evidence.accused().0),
        Message::Request(request) => format!("{name} {} of {}", request.timestamp.0, request.client),
        _ => name.to_owned(),
    }
}
