//! The `new-view-splitter` strategy: a new primary that starts its view in two different ways.
//!
//! It targets the odd-numbered replicas. Before the view starts, it sends them a variant of the old primary's last proposal. Then
//! it sends them a second valid new-view, built from the view changes that the first one omits and an own view change that reports
//! nothing prepared. Later it occasionally shows them the first new-view too, which exposes it.

use crate::support::{Context, Recent, conflicting_proposal, new_views, send_to};
use pbft_crypto::seeded::Rng;
use pbft_message::{Blob, Message, NewView, PrePrepare, ReplicaId, Signed, VerifiedMessage, View, ViewChange};
use pbft_protocol::{Outbound, Outgoing, Traffic};

pub fn outbound(context: &Context) -> Outbound {
    let (rng, changes, second) = (Rng::new(context.seed), Recent::new(256), Recent::new(8));
    let mut splitter = Splitter { context: context.clone(), rng, changes, last: None, first: None, second };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { from, message } => {
            splitter.remember(from, message);
            Vec::new()
        }
        Traffic::Leaving { to, message } => {
            if to.0 % 2 == 1 {
                send_to(to, splitter.on_send(*message))
            } else {
                vec![Outgoing::Replica(to, *message)]
            }
        }
        other => other.unchanged(),
    })
}

struct Splitter {
    context: Context,
    rng: Rng,
    changes: Recent<(View, ReplicaId), Signed<ViewChange>>,
    /// The last proposal received from another primary.
    last: Option<(Signed<PrePrepare>, Blob)>,
    /// The latest honest new-view.
    first: Option<Signed<NewView>>,
    /// The second new-view of each view, so that retransmissions are identical.
    second: Recent<View, Option<Signed<NewView>>>,
}

impl Splitter {
    fn remember(&mut self, from: ReplicaId, message: &Message) {
        if let Message::PrePrepare { header, body } = message {
            self.last = Some((header.clone(), body.clone()));
        }
        let Message::ViewChange(change) = message else { return };
        if !self.context.is_primary(change.view) || self.changes.get(&(change.view, from)).is_some() {
            return;
        }
        if let Ok(VerifiedMessage::ViewChange(change)) = self.context.authenticator.verify_message(from, message.clone()) {
            self.changes.get_or((change.view, from), || change.into_inner());
        }
    }

    /// Rewrites a message to an odd-numbered replica.
    fn on_send(&mut self, leaving: Message) -> Vec<Message> {
        match leaving {
            Message::NewView(new_view) if new_view.replica == self.context.signer.replica() => {
                let second = self.second(&new_view).unwrap_or_else(|| new_view.clone());
                self.first = Some(new_view);
                vec![Message::NewView(second)]
            }
            Message::ViewChange(change) if self.context.is_primary(change.view) => {
                self.too_early(change.view).into_iter().chain([Message::ViewChange(change)]).collect()
            }
            Message::Status(status) => {
                let first = self.first.clone().filter(|_| self.rng.below(8) == 0);
                std::iter::once(Message::Status(status)).chain(first.map(Message::NewView)).collect()
            }
            other => vec![other],
        }
    }

    /// A proposal for a view that has not started. A replica that missed the old proposal might accept it.
    fn too_early(&self, view: View) -> Option<Message> {
        let (header, body) = self.last.as_ref()?;
        let signer = &self.context.signer;
        let header = signer.sign(PrePrepare { view, replica: signer.replica(), ..**header }).into_inner();
        conflicting_proposal(&self.context, &header, body.clone())
    }

    fn second(&mut self, first: &NewView) -> Option<Signed<NewView>> {
        let other = self.alternative(first);
        self.second.get_or(first.view, || other).clone()
    }

    /// Builds a valid new-view from a different quorum of view changes.
    fn alternative(&self, first: &NewView) -> Option<Signed<NewView>> {
        let signer = &self.context.signer;
        let is_own = |change: &&Signed<ViewChange>| change.replica == signer.replica();
        let own = first.view_changes.iter().find(is_own)?;
        let nothing = signer.sign(ViewChange { prepared: Vec::new(), ..(**own).clone() }).into_inner();
        let used = |change: &&Signed<ViewChange>| first.view_changes.iter().any(|known| known.replica == change.replica);
        let unused = self.changes.iter().map(|(_, change)| change).filter(|change| change.view == first.view && !used(change));
        let others = unused.chain(first.view_changes.iter().filter(|change| !is_own(change)));
        let quorum = self.context.authenticator.genesis().quorum();
        let chosen = std::iter::once(&nothing).chain(others).take(quorum).cloned().collect();
        new_views::following(signer, first.view, chosen)
    }
}
