//! Wraps a client's query for a relay, and signs and verifies the answer (R19).
//!
//! The relay is not trusted. The answering replica signs the query together with its answer, so a relay can only withhold both.

use crate::{Blob, ClientMessage, RelayedAnswer, RelayedQuery, ReplicaMessage, codec};
use pbft_crypto::{Digest, PublicKey, SecretKey, SignedDigest, verify};

/// Whether the answer is the same for every client. A relay could not prove who is asking.
const fn is_relayable(message: &ClientMessage) -> bool {
    matches!(
        message,
        ClientMessage::Report { .. }
            | ClientMessage::Links { .. }
            | ClientMessage::FastPath { .. }
            | ClientMessage::Timeout { .. }
            | ClientMessage::Addresses { .. }
            | ClientMessage::Evidence { .. }
            | ClientMessage::PastEvidence { .. }
            | ClientMessage::HandOffs { .. }
            | ClientMessage::Postings { .. }
            | ClientMessage::Ready { .. }
    )
}

impl RelayedQuery {
    /// Wraps a message, or returns `None` if it needs a connection of its own.
    pub fn new(challenge: u64, message: &ClientMessage) -> Option<Self> {
        is_relayable(message).then(|| Self { challenge, message: codec::encode(message).into() })
    }

    /// The message, unless it is malformed or needs a connection of its own.
    pub fn open(&self) -> Option<ClientMessage> {
        codec::decode(&self.message).ok().filter(is_relayable)
    }

    /// Signs the answer to this query.
    pub fn sign(&self, answer: &ReplicaMessage, transport_key: &SecretKey) -> RelayedAnswer {
        let message = Blob::from(codec::encode(answer));
        let signature = transport_key.sign(&self.digest_with(&message));
        RelayedAnswer { message, signature }
    }

    /// The answer, if the replica with this transport key has given it to this very query.
    pub fn verify(&self, answer: &RelayedAnswer, transport_key: PublicKey) -> Option<ReplicaMessage> {
        let digest = self.digest_with(&answer.message);
        verify(&SignedDigest { key: transport_key, digest, signature: answer.signature }).ok()?;
        codec::decode(&answer.message).ok()
    }

    fn digest_with(&self, answer: &[u8]) -> Digest {
        // The encoding states the query's length, so the boundary between the two parts is unambiguous.
        Digest::of("pbft relayed answer", &[&codec::encode(self), answer])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Epoch;

    #[test]
    fn r19_a_relay_can_neither_forge_nor_alter_nor_reuse_an_answer() {
        let [target, relay] = [1, 2].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let ask =
            |challenge, known| RelayedQuery::new(challenge, &ClientMessage::HandOffs { query: 1, known: Epoch(known) }).unwrap();
        let query = ask(7, 0);
        let answer = ReplicaMessage::HandOffs { query: 1, hand_offs: Vec::new() };
        let genuine = query.sign(&answer, &target);
        assert_eq!(query.verify(&genuine, target.public()), Some(answer.clone()));

        let altered = RelayedAnswer { message: codec::encode(&ReplicaMessage::Epoch(Epoch(1))).into(), ..genuine };
        let for_other_challenge = ask(8, 0).sign(&answer, &target);
        let for_other_question = ask(7, 1).sign(&answer, &target);
        for forged in [query.sign(&answer, &relay), altered, for_other_challenge, for_other_question] {
            assert_eq!(query.verify(&forged, target.public()), None);
        }
    }

    #[test]
    fn r19_a_query_whose_answer_depends_on_the_asker_is_not_relayed() {
        let message = ClientMessage::ServiceQuery { query: 1, question: Blob::default() };
        assert_eq!(RelayedQuery::new(7, &message), None);
        assert_eq!(RelayedQuery { challenge: 7, message: codec::encode(&message).into() }.open(), None);
    }
}
