//! The `deserter` strategy: a primary that produces a prepared certificate for a batch that no replica keeps.
//!
//! It proposes only at the high watermark and sends a view change right after. The backups follow before they see each other's
//! prepares, so only the deserter has a certificate. The next view starts without the batch and all replicas drop its body. The
//! deserter then reports the certificate in later view changes.

use crate::support::{Context, Recent, send_to};
use pbft_crypto::{Digest, Signature};
use pbft_message::{Message, PrePrepare, Prepare, PreparedCertificate, ReplicaId, SequenceNumber, Signed, View, ViewChange};
use pbft_protocol::{Outbound, Outgoing, Traffic};
use std::collections::BTreeMap;

pub fn outbound(context: &Context) -> Outbound {
    let context = context.clone();
    let low = SequenceNumber::GENESIS;
    let mut deserter = Deserter { context, low, sent: Recent::new(64), proposed: Recent::new(64) };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => {
            deserter.on_receive(message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => deserter.on_send(to, *message),
        other => other.unchanged(),
    })
}

type ProposalId = (SequenceNumber, View, Digest);

struct Deserter {
    context: Context,
    /// This replica's low watermark.
    low: SequenceNumber,
    /// The view change sent for each view. A second, different one would be evidence.
    sent: Recent<View, Signed<ViewChange>>,
    /// For each of its proposals, the pre-prepare signature and the backups' prepare signatures.
    proposed: Recent<ProposalId, (Signature, BTreeMap<ReplicaId, Signature>)>,
}

impl Deserter {
    fn on_receive(&mut self, message: &Message) {
        let Message::Prepare { prepare, pre_prepare } = message else { return };
        let Prepare { view, sequence, digest, replica } = **prepare;
        if self.context.is_primary(view) {
            self.proposed
                .get_or((sequence, view, digest), || (*pre_prepare, BTreeMap::new()))
                .1
                .insert(replica, prepare.signature());
        }
    }

    fn on_send(&mut self, to: ReplicaId, message: Message) -> Vec<Outgoing> {
        match message {
            Message::PrePrepare { ref header, ref body } if self.context.is_primary(header.view) && !body.is_empty() => {
                let (view, replica) = (header.view.next(), self.context.signer.replica());
                let sequence = self.low.plus(self.context.authenticator.genesis().parameters.log_window);
                let header = self.context.signer.sign(PrePrepare { sequence, ..**header }).into_inner();
                let last = Message::PrePrepare { header, body: body.clone() };
                let change = self.sign_once(ViewChange { view, stable: None, prepared: Vec::new(), replica });
                send_to(to, [last, change])
            }
            Message::Status(status) => {
                self.low = self.low.max(status.low_watermark);
                send_to(to, [Message::Status(status)])
            }
            Message::ViewChange(change) => {
                let extended = self.with_certificates(&change);
                send_to(to, [self.sign_once(extended)])
            }
            other => send_to(to, [other]),
        }
    }

    /// Signs the view change, or repeats the one already sent for that view.
    fn sign_once(&mut self, change: ViewChange) -> Message {
        let signer = &self.context.signer;
        Message::ViewChange(self.sent.get_or(change.view, || signer.sign(change).into_inner()).clone())
    }

    /// The honest view change plus certificates for the abandoned batches.
    fn with_certificates(&self, change: &ViewChange) -> ViewChange {
        let genesis = self.context.authenticator.genesis();
        let (low, backups) = (change.low_watermark(), genesis.quorum().saturating_sub(1));
        let mut prepared: BTreeMap<SequenceNumber, PreparedCertificate> = BTreeMap::new();
        for ((sequence, view, digest), (pre_prepare, votes)) in self.proposed.iter() {
            let fits = *sequence > low && *sequence <= low.plus(genesis.parameters.log_window) && *view < change.view;
            if fits && votes.len() >= backups {
                let prepares = votes.iter().take(backups).map(|(replica, signature)| (*replica, *signature)).collect();
                let (view, sequence, digest, pre_prepare) = (*view, *sequence, *digest, *pre_prepare);
                prepared.insert(sequence, PreparedCertificate { view, sequence, digest, pre_prepare, prepares });
            }
        }
        for honest in change.certificates() {
            if prepared.get(&honest.sequence).is_none_or(|own| own.view <= honest.view) {
                prepared.insert(honest.sequence, honest.clone());
            }
        }
        ViewChange { prepared: prepared.into_values().collect(), ..change.clone() }
    }
}
