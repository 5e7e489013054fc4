//! Replaces a replica's view changes with false but valid ones, also inside its own new-views.

use super::new_views;
use super::recent::Recent;
use pbft_message::{Message, Signed, Signer, View, ViewChange};

/// Signs one false view change per view. A second, different one would be evidence.
pub struct FalseViewChanges {
    signer: Signer,
    sent: Recent<View, Signed<ViewChange>>,
}

impl FalseViewChanges {
    pub fn new(signer: &Signer) -> Self {
        Self { signer: signer.clone(), sent: Recent::new(64) }
    }

    /// The message to send instead of `message`, where `falsify` makes the false view change from the true one.
    pub fn replace(&mut self, message: Message, falsify: impl Fn(&ViewChange) -> ViewChange) -> Message {
        let Self { signer, sent } = self;
        let mut lie = |change: &ViewChange| sent.get_or(change.view, || signer.sign(falsify(change)).into_inner()).clone();
        match message {
            Message::ViewChange(change) => Message::ViewChange(lie(&change)),
            Message::NewView(new_view) if new_view.replica == signer.replica() => {
                let mut changes = new_view.view_changes.clone();
                changes.iter_mut().filter(|change| change.replica == signer.replica()).for_each(|own| *own = lie(own));
                Message::NewView(new_views::following(signer, new_view.view, changes).unwrap_or(new_view))
            }
            other => other,
        }
    }
}
