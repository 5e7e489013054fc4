//! A chain of three hand-offs from the shared genesis, and the keys that may sign in each of its epochs.

use crate::cluster::{CHECKPOINT_INTERVAL, cluster, key};
use crate::input::Input;
use pbft_crypto::Digest;
use pbft_message::{
    Address, Amendment, Chain, Change, Checkpoint, CheckpointState, ClientEntry, ClientId, Domain, Epoch, HandOff, JoiningReplica,
    OrganisationChange, ReplicaEntry, ReplicaId, SequenceNumber, SignedChange, Signer, StableCertificate, View,
};
use std::sync::LazyLock;

/// The chain's newest epoch.
pub(crate) const LAST_EPOCH: u64 = 3;

static CHAIN: LazyLock<Chain> = LazyLock::new(|| {
    let operator = ClientEntry { signing_key: ClientId(key(402).public()), transport_key: key(403).public() };
    let keys = ReplicaEntry { signing_key: key(4).public(), transport_key: key(104).public() };
    let amendments = [
        Amendment::Operators { add: vec![operator], remove: Vec::new(), threshold: 2 },
        Amendment::ReplaceReplica { replica: ReplicaId(3), keys, address: None },
        Amendment::Quota { bytes: 1 << 20 },
    ];
    amendments.into_iter().fold(Chain::new(cluster().genesis.clone()), |chain, amendment| {
        let signatories = [1, 2, 3].map(|replica| Signatory::member(replica, chain.epoch()));
        let hand_off = hand_off(&chain, amendment, operators(chain.epoch()), &signatories);
        chain.extend(&[hand_off]).expect("a valid hand-off")
    })
});

/// The chain, built on first use. It adds an operator, replaces replica 3, and sets the quota.
pub fn chain() -> &'static Chain {
    &CHAIN
}

/// A valid change of epoch 0 that replaces an organisation. Nobody has signed it.
pub fn change_of_organisation() -> Change {
    let entry = |number| ClientEntry { signing_key: ClientId(key(number).public()), transport_key: key(number + 1).public() };
    let keys = ReplicaEntry { signing_key: key(4).public(), transport_key: key(104).public() };
    let change = OrganisationChange {
        leaving_replica: Some(ReplicaId(3)),
        joining_replica: Some(JoiningReplica { keys, address: Address::Configured(ReplicaId(3)) }),
        add_operators: vec![entry(402)],
        remove_operators: vec![entry(400).signing_key],
        threshold: 1,
        add_clients: vec![entry(410)],
        revoke_clients: vec![entry(200).signing_key],
        ..OrganisationChange::default()
    };
    Chain::new(cluster().genesis.clone()).head().propose(Amendment::Organisation(Box::new(change)))
}

/// The numbers of the operators' keys. All of them must sign a change.
pub(crate) const fn operators(epoch: Epoch) -> &'static [u64] {
    if epoch.0 == 0 { &[400] } else { &[400, 402] }
}

/// A party that signs in the name of `replica`, with any key and for any epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Signatory {
    pub(crate) replica: ReplicaId,
    key: u64,
    epoch: Epoch,
}

impl Signatory {
    /// The replica itself, with the key that it has in `epoch`.
    pub(crate) fn member(replica: u32, epoch: Epoch) -> Self {
        let key = if replica == 3 && epoch.0 >= 2 { 4 } else { replica.into() };
        Self { replica: ReplicaId(replica), key, epoch }
    }

    /// Up to five signatories. Most are members, but some have another id, key or epoch.
    pub(crate) fn choose(input: &mut Input<'_>, epoch: Epoch) -> Vec<Self> {
        let count = input.below(6);
        let one = |_| {
            let member = Self::member(input.below(5) as u32, epoch);
            match input.byte() % 8 {
                6 => Self { key: input.below(6) as u64, ..member },
                7 => Self { epoch: Epoch(input.below(5) as u64), ..member },
                _ => member,
            }
        };
        (0..count).map(one).collect()
    }

    pub(crate) fn is_member(&self, epoch: Epoch) -> bool {
        self.replica.0 < 4 && *self == Self::member(self.replica.0, epoch)
    }

    pub(crate) fn signer(&self) -> Signer {
        Signer::new(self.replica, Domain { epoch: self.epoch, ..*cluster().authenticator.domain() }, key(self.key))
    }
}

/// A hand-off that ends the newest epoch of `chain`, signed by the given operators' keys and signatories.
pub(crate) fn hand_off(chain: &Chain, amendment: Amendment, operators: &[u64], signatories: &[Signatory]) -> HandOff {
    let (epoch, change) = (chain.epoch(), chain.head().propose(amendment));
    let (sequence, first_view) = (SequenceNumber((epoch.0 + 1) * CHECKPOINT_INTERVAL), View(epoch.0 + 1));
    let configuration = HandOff::configuration_digest(&change, first_view);
    let state = CheckpointState { sequence, epoch, configuration, service_root: Digest::ZERO, clients_root: Digest::ZERO, time: 1 };
    let digest = state.digest();
    let sign =
        |one: &Signatory| (one.replica, one.signer().sign(Checkpoint { sequence, digest, replica: one.replica }).signature());
    let certificate = StableCertificate { sequence, digest, checkpoints: signatories.iter().map(sign).collect() };
    let keys: Vec<_> = operators.iter().copied().map(key).collect();
    HandOff { change: SignedChange::new(change, &keys), first_view, state, certificate }
}

/// Panics unless `hand_offs` state what the chain's first ones do. The order of the operators' signatures is free.
pub(crate) fn assert_genuine(hand_offs: &[HandOff]) {
    for (index, found) in hand_offs.iter().enumerate() {
        let genuine = chain().hand_offs().get(index).expect("a hand-off that nobody signed was accepted");
        let mut found = found.clone();
        found.change.approvals.sort_by_key(|approval| genuine.change.approvals.iter().position(|known| known == approval));
        assert_eq!(&found, genuine, "an altered hand-off was accepted");
    }
}
