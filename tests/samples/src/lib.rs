//! Geneses and validly signed messages for tests that have no cluster to produce them.

use pbft_crypto::{Digest, SecretKey};
use pbft_message::{
    Amendment, Checkpoint, CheckpointState, Configuration, Genesis, HandOff, ReplicaEntry, ReplicaId, SequenceNumber,
    ServiceParameters, SignedChange, Signer, StableCertificate, View,
};

/// The genesis of a test network with the first versions of the protocol and the store, whose id no new version changes.
pub fn first_genesis(name: &str, replicas: Vec<ReplicaEntry>) -> Genesis {
    let mut genesis = Genesis::new(name, ServiceParameters::default(), replicas);
    genesis.name = name.into();
    genesis.test_network = true;
    genesis
}

/// A hand-off that ends the epoch of `configuration` at `end`, with a made-up state. The next epoch starts in view 0.
///
/// `quorum` has the ids and signing keys of the replicas that certify it, in ascending order.
pub fn hand_off(
    configuration: &Configuration,
    amendment: Amendment,
    end: SequenceNumber,
    operator: &SecretKey,
    quorum: impl IntoIterator<Item = (ReplicaId, SecretKey)>,
) -> HandOff {
    let (change, first_view) = (SignedChange::new(configuration.propose(amendment), [operator]), View(0));
    let state = CheckpointState {
        sequence: end,
        epoch: configuration.epoch(),
        configuration: HandOff::configuration_digest(&change.change, first_view),
        service_root: Digest::ZERO,
        clients_root: Digest::ZERO,
        time: 0,
    };
    let digest = state.digest();
    let sign = |(replica, key): (ReplicaId, SecretKey)| {
        let signer = Signer::new(replica, *configuration.domain(), key);
        (replica, signer.sign(Checkpoint { sequence: end, digest, replica }).signature())
    };
    let certificate = StableCertificate { sequence: end, digest, checkpoints: quorum.into_iter().map(sign).collect() };
    HandOff { change, first_view, state, certificate }
}
