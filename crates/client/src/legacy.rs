//! Lets the client work with replicas whose builds predate some of its queries.

use pbft_message::{Blob, ChangeError, ClientMessage, Fetch, FetchAnswer, PeerAddresses, ReplicaMessage, TimeoutReport};

/// The answer that stands in for that of a replica whose build does not know the query.
pub(crate) fn answer_of_older_build(message: &ClientMessage) -> Option<ReplicaMessage> {
    match *message {
        ClientMessage::HandOffs { query, .. } => Some(ReplicaMessage::HandOffs { query, hand_offs: Vec::new() }),
        ClientMessage::PastEvidence { query } => Some(ReplicaMessage::PastEvidence { query, evidence: Vec::new() }),
        ClientMessage::Addresses { query } => Some(ReplicaMessage::Addresses { query, addresses: PeerAddresses::default() }),
        ClientMessage::Timeout { query } => Some(ReplicaMessage::Timeout { query, report: TimeoutReport::default() }),
        ClientMessage::ServiceQuery { query, .. } => Some(ReplicaMessage::ServiceAnswer { query, answer: Blob::default() }),
        ClientMessage::Fetch(Fetch { query, .. }) => Some(ReplicaMessage::Fetched { query, answer: FetchAnswer::Declined }),
        ClientMessage::Postings { query, .. } => Some(ReplicaMessage::Postings { query, postings: Vec::new() }),
        ClientMessage::Ready { query, .. } => {
            let objection = ChangeError::Unsupported("it runs a build without membership changes: upgrade it first".to_owned());
            Some(ReplicaMessage::Ready { query, answer: Err(objection) })
        }
        _ => None,
    }
}
