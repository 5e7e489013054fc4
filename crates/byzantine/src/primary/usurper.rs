//! The `usurper` strategy: acts in the wrong role.
//!
//! As a backup, it proposes each batch that it receives again at the next sequence number, and sends new-views, under its own id.
//! As the primary, it sends a prepare with each proposal, which must never count towards a prepared certificate.

use crate::support::{Context, Recent, new_views, send_to};
use pbft_message::{Message, PrePrepare, Prepare, ReplicaId, Signed, View, ViewChange};
use pbft_protocol::{Outbound, Outgoing, Traffic};

pub fn outbound(context: &Context) -> Outbound {
    let mut usurper = Usurper { context: context.clone(), changes: Recent::new(256) };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message, .. } => usurper.on_receive(message),
        Traffic::Leaving { to, message } => send_to(to, usurper.on_send(*message)),
        other => other.unchanged(),
    })
}

struct Usurper {
    context: Context,
    changes: Recent<(View, ReplicaId), Signed<ViewChange>>,
}

impl Usurper {
    fn on_receive(&mut self, received: &Message) -> Vec<Outgoing> {
        let usurped = match received {
            // React only to the real primary, or two usurpers would trigger each other forever.
            Message::PrePrepare { header, body } if self.is_from_primary(header) && !self.context.is_primary(header.view) => {
                let header = PrePrepare { sequence: header.sequence.next(), replica: self.own(), ..**header };
                let header = self.context.signer.sign(header).into_inner();
                Some(Message::PrePrepare { header, body: body.clone() })
            }
            Message::ViewChange(change) if !self.context.is_primary(change.view) => self.open(change),
            _ => None,
        };
        let to_all = |message: Message| {
            let others = self.context.peers();
            others.into_iter().flat_map(move |to| send_to(to, [message.clone()]))
        };
        usurped.into_iter().flat_map(to_all).collect()
    }

    /// Records a view change. Returns a new-view once, at the moment when a quorum that includes this replica is complete.
    fn open(&mut self, change: &Signed<ViewChange>) -> Option<Message> {
        let view = change.view;
        let known = self.changes.get(&(view, change.replica)).is_some();
        self.changes.get_or((view, change.replica), || change.clone());
        let all: Vec<_> = self.changes.iter().map(|(_, change)| change).filter(|change| change.view == view).cloned().collect();
        let complete = all.len() == self.context.authenticator.genesis().quorum();
        let own_among = all.iter().any(|change| change.replica == self.own());
        if known || !complete || !own_among {
            return None;
        }
        new_views::following(&self.context.signer, view, all).map(Message::NewView)
    }

    fn on_send(&mut self, leaving: Message) -> Vec<Message> {
        match &leaving {
            Message::ViewChange(change) => {
                self.changes.get_or((change.view, change.replica), || change.clone());
                vec![leaving]
            }
            Message::PrePrepare { header, .. } if header.replica == self.own() => {
                let PrePrepare { view, sequence, digest, replica } = **header;
                let prepare = self.context.signer.sign(Prepare { view, sequence, digest, replica }).into_inner();
                let prepare = Message::Prepare { prepare, pre_prepare: header.signature() };
                vec![leaving, prepare]
            }
            _ => vec![leaving],
        }
    }

    fn is_from_primary(&self, header: &PrePrepare) -> bool {
        self.context.authenticator.genesis().primary(header.view) == header.replica
    }

    fn own(&self) -> ReplicaId {
        self.context.signer.replica()
    }
}
