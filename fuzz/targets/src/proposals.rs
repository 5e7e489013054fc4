//! Fuzzes proposal files (R22): no text causes a panic, accepted files survive a round trip, and an edit voids the signatures.

use crate::cluster::{cluster, key};
use crate::epochs::{assert_genuine, chain, change_of_organisation, operators};
use pbft_admin::changes::{Proposal, Subject};
use pbft_message::{Approval, Chain, Epoch, Genesis, SequenceNumber, Succession};
use std::sync::LazyLock;

/// All that the operators have signed: the chain's changes, and a succession in epoch 0.
static SIGNED: LazyLock<Vec<Subject>> = LazyLock::new(|| {
    let mut changed = Genesis::clone(&cluster().genesis);
    changed.name = "successor".into();
    let (id, successor) = (chain().cluster_id(), changed);
    let succession = Succession { cluster: id, epoch: Epoch(0), configuration: id, sequence: SequenceNumber(9), successor };
    let changes = chain().hand_offs().iter().map(|hand_off| Subject::Change(hand_off.change.change.clone()));
    changes.chain([Subject::Succession(Box::new(succession))]).collect()
});

pub fn run(data: &[u8]) {
    let Ok(proposal) = Proposal::parse(&String::from_utf8_lossy(data)) else { return };
    let text = proposal.text().expect("an accepted proposal serialises");
    // An escape sequence can hide the mark of a secret key from the first parse, but not from the second.
    if !text.contains("ed25519-secret:") && !text.contains("PRIVATE KEY-----") {
        assert_eq!(Proposal::parse(&text).as_ref(), Ok(&proposal));
    }
    let Ok(known) = Chain::new(cluster().genesis.clone()).extend(&proposal.hand_offs) else { return };
    assert_genuine(known.hand_offs());
    if known.head().check_approvals(&proposal.subject.digest(), &proposal.approvals).is_ok() {
        assert!(SIGNED.contains(&proposal.subject), "a subject that nobody signed is approved: {:?}", proposal.subject);
    }
    // A change is shown to an operator before it has signatures, so any change must be safe to apply.
    if let Subject::Change(change) = &proposal.subject
        && let Ok(next) = known.head().apply(change)
    {
        assert_eq!(proposal.subject.target(), (known.cluster_id(), known.epoch(), known.head().digest()));
        assert_eq!((next.epoch().0, next.addresses().len()), (known.epoch().0 + 1, next.amended().replicas.len()));
        assert_eq!(next.amended().check(), Ok(()));
    }
}

/// A file with all signatures for each signed subject, and an unsigned change of an organisation.
pub fn seeds() -> Vec<Vec<u8>> {
    let file = |subject: &Subject| {
        let (_, epoch, _) = subject.target();
        let mut proposal = Proposal::new(subject.clone(), &chain().up_to(epoch).expect("an epoch of the chain"));
        proposal.approvals = operators(epoch).iter().map(|number| Approval::sign(&subject.digest(), &key(*number))).collect();
        proposal.text().expect("a proposal serialises").into_bytes()
    };
    let unsigned = Proposal::new(Subject::Change(change_of_organisation()), &Chain::new(cluster().genesis.clone()));
    SIGNED.iter().map(file).chain([unsigned.text().expect("a proposal serialises").into_bytes()]).collect()
}
