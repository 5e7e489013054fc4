//! The `new-view-forger` strategy: a new primary that sends invalid new-views.
//!
//! It cycles through eight forgeries, starting at one chosen by the seed. In six, the pre-prepares follow from a bad set of view
//! changes: one is missing, duplicated or from an earlier view; its own is missing; one has another replica's signature; or its own
//! holds an invalid certificate. In the other two, the first pre-prepare has a wrong signature or a wrong view.

use super::view_change_forger;
use crate::support::{Context, Recent, new_views, send_to, with_signature};
use pbft_message::{Message, NewView, PrePrepare, ReplicaId, Signed, View, ViewChange};
use pbft_protocol::{Outbound, Traffic};

/// The number of forgery kinds.
const FORGERIES: u64 = 8;

pub fn outbound(context: &Context) -> Outbound {
    let mut forger =
        Forger { context: context.clone(), received: Recent::new(256), forged: Recent::new(8), turn: context.seed % FORGERIES };
    Box::new(move |_, traffic| match traffic {
        Traffic::Received { message: Message::ViewChange(change), .. } => {
            forger.received.get_or((change.replica, change.view), || change.clone());
            Vec::new()
        }
        Traffic::Leaving { to, message } => match *message {
            Message::NewView(honest) if honest.replica == forger.context.signer.replica() => {
                send_to(to, [Message::NewView(forger.forge(honest))])
            }
            other => send_to(to, [other]),
        },
        other => other.unchanged(),
    })
}

struct Forger {
    context: Context,
    received: Recent<(ReplicaId, View), Signed<ViewChange>>,
    /// The forgery sent for each view, so that retransmissions are identical.
    forged: Recent<View, Signed<NewView>>,
    turn: u64,
}

impl Forger {
    fn forge(&mut self, honest: Signed<NewView>) -> Signed<NewView> {
        if let Some(known) = self.forged.get(&honest.view) {
            return known.clone();
        }
        let forged = if self.turn < 6 {
            new_views::following(&self.context.signer, honest.view, self.no_quorum(&honest))
        } else {
            self.false_proposal(&honest)
        };
        self.turn = self.turn.wrapping_add(1) % FORGERIES;
        self.forged.get_or(honest.view, || forged.unwrap_or(honest)).clone()
    }

    /// The honest view changes with the defect that `turn` selects.
    fn no_quorum(&self, honest: &NewView) -> Vec<Signed<ViewChange>> {
        let own = self.context.signer.replica();
        let mut changes = honest.view_changes.clone();
        let Some(index) = changes.iter().position(|change| change.replica != own) else { return changes };
        let victim = changes.remove(index);
        let earlier =
            self.received.iter().map(|(_, change)| change).find(|old| old.replica == victim.replica && old.view < honest.view);
        let unused = self
            .received
            .iter()
            .map(|(_, change)| change)
            .find(|other| other.view == honest.view && honest.view_changes.iter().all(|used| used.replica != other.replica));
        match (self.turn, earlier, unused) {
            (1, _, _) => changes.extend(changes.first().cloned()),
            (2, Some(earlier), _) => changes.push(earlier.clone()),
            (3, _, Some(unused)) => {
                changes.retain(|change| change.replica != own);
                changes.extend([victim, unused.clone()]);
            }
            (4, _, _) => changes.extend(changes.first().and_then(|own| with_signature(&*victim, own.signature()))),
            (5, _, _) => {
                changes.retain(|change| change.replica != own);
                let mut change = honest.view_changes.iter().find(|change| change.replica == own).map(|own| (**own).clone());
                change.iter_mut().for_each(|change| change.prepared = vec![view_change_forger::invented(&self.context, change)]);
                changes.extend(change.map(|change| self.context.signer.sign(change).into_inner()));
                changes.push(victim);
            }
            _ => {}
        }
        changes
    }

    /// The new-view with its first pre-prepare forged. `None` if it has no pre-prepares.
    fn false_proposal(&self, honest: &NewView) -> Option<Signed<NewView>> {
        let mut forged = honest.clone();
        let first = forged.pre_prepares.first_mut()?;
        *first = if self.turn == 6 {
            with_signature(&**first, self.context.signer.sign(honest.clone()).signature())?
        } else {
            // The next view in which this replica is the primary.
            let view = View(first.view.0.saturating_add(self.context.authenticator.genesis().replica_count() as u64));
            self.context.signer.sign(PrePrepare { view, ..**first }).into_inner()
        };
        Some(self.context.signer.sign(forged).into_inner())
    }
}
