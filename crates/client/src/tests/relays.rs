//! Tests of queries to a replica that the client reaches only through others.

use super::cluster::{Cluster, LONG, transport};
use pbft_message::{ClientMessage, PeerAddresses, ReplicaId, ReplicaMessage, TimeoutReport};
use std::collections::BTreeSet;

#[tokio::test]
async fn r19_a_replica_that_answers_through_a_relay_completes_the_quorum() {
    let (mut cluster, client) = Cluster::start(&[0, 1], 256).await;
    assert!(!client.has_quorum());
    let respond = async {
        loop {
            let (relay, query, to, relayed) = cluster.relayed_query().await;
            if to == transport(3).public() {
                let answer = relayed.sign(&ReplicaMessage::Timeout { query, report: TimeoutReport::default() }, &transport(3));
                cluster.send(relay, &ReplicaMessage::Relayed { query, from: to, answer });
            }
        }
    };
    tokio::select! {
        reached = client.wait_for_quorum(LONG) => reached.unwrap(),
        () = respond => {}
    }
    assert!(client.has_quorum());
    assert_eq!(client.connected(), [0, 1].map(ReplicaId).into());
}

#[tokio::test]
async fn r19_a_relay_cannot_answer_for_the_replica_behind_it() {
    let (mut cluster, client) = Cluster::start(&[0, 1, 2], 256).await;
    let addresses = |name: &str| PeerAddresses { replicas: vec![name.to_owned()], has_client_port: false };
    let respond = async {
        let mut relays = BTreeSet::new();
        while relays.len() < 2 {
            let (relay, query, to, relayed) = cluster.relayed_query().await;
            assert_eq!((to, relayed.open()), (transport(3).public(), Some(ClientMessage::Addresses { query })));
            relays.insert(relay);
            for (name, signer) in [("forged", transport(relay as u8)), ("genuine", transport(3))] {
                let answer = relayed.sign(&ReplicaMessage::Addresses { query, addresses: addresses(name) }, &signer);
                cluster.send(relay, &ReplicaMessage::Relayed { query, from: to, answer });
            }
            // The relay's own answer follows on the same stream, so the call cannot end before the relayed ones have arrived.
            cluster.send(relay, &ReplicaMessage::Addresses { query, addresses: addresses("own") });
        }
    };
    let (answers, ()) = tokio::join!(client.peer_addresses(LONG), respond);
    assert_eq!(answers.get(&ReplicaId(3)), Some(&addresses("genuine")));
}
