//! Pins the tags of wire version 9. A variant's tag is its position, so a new variant goes last, and an unused one keeps its place.

use pbft_message::{ClientMessage, FetchState, Message, Notice, ReplicaMessage, StateReply};
use serde::Deserialize;
use serde::de::value::{Error, StrDeserializer};

/// The variants of an enum in the order of their tags, as serde lists them when it meets an unknown one.
fn variants<'a, T: Deserialize<'a>>() -> String {
    let error = T::deserialize(StrDeserializer::<Error>::new("?")).err().unwrap().to_string();
    let quoted = error.split('`').skip(3).step_by(2);
    quoted.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_messages_keep_their_tags() {
    assert_eq!(
        variants::<Message>(),
        "PrePrepare Prepare Commit Checkpoint ViewChange NewView Suspect Heartbeat Status Request FetchBody Body Committed \
         Stable Evidence FetchState State Witness Notice Certified HandOffs FetchHandOffs Pace Relay"
    );
    assert_eq!(variants::<Notice>(), "Offer Pull Proposing Sending Cancel");
    assert_eq!(variants::<FetchState>(), "Outline Chunks OutlinePage File");
    assert_eq!(variants::<StateReply>(), "Outline Chunks Gone OutlinePage File");
    assert_eq!(
        variants::<ClientMessage>(),
        "Request RequestStatus Report Evidence TimestampFloor Links HandOffs Ready PastEvidence ServiceQuery Attest Read \
         Addresses FastPath Timeout Fetch Postings Relay"
    );
    assert_eq!(
        variants::<ReplicaMessage>(),
        "Replies Refused RequestStatus Report Evidence TimestampFloor Links Epoch HandOffs Ready PastEvidence ServiceAnswer \
         Attestation Read Addresses FastPath Timeout Fetched Postings View Relayed"
    );
}
