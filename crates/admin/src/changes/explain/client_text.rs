//! Says in plain words what a change of the clients does.

use pbft_message::{ClientEdits, ClientRole, MembershipOperation};

pub fn edit_effects(edits: &ClientEdits) -> Vec<String> {
    edits.operations.iter().map(operation_text).collect()
}

fn operation_text(operation: &MembershipOperation) -> String {
    match operation {
        MembershipOperation::Add { client, role } => {
            let rights = if *role == ClientRole::Read { "only read" } else { "read and write" };
            format!(
                "Let client {}, with transport key {}, {rights}. This also ends a suspension, but a read-only client stays read-only.",
                client.signing_key, client.transport_key
            )
        }
        MembershipOperation::Rotate { client } => {
            format!("Give client {} the transport key {}, in place of its present one.", client.signing_key, client.transport_key)
        }
        MembershipOperation::Revoke { client } => format!("Revoke client {client} permanently."),
        MembershipOperation::List { .. } => "List the clients, which makes the whole proposal fail.".to_owned(),
    }
}
