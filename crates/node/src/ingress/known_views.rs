//! Remembers verified VIEW-CHANGE and NEW-VIEW messages so that their retransmissions are not verified again (R11).

use pbft_message::{Message, NewView, ReplicaId, Signed, Verified, VerifiedMessage, ViewChange};
use std::collections::BTreeMap;

/// The last verified VIEW-CHANGE of each replica, and the last verified NEW-VIEW.
///
/// Peers retransmit these messages to a replica that waits for a view. Each can hold thousands of signatures, so a slow replica
/// would fall further behind even if it only looked them up in the signature cache.
#[derive(Debug, Default)]
pub struct KnownViews {
    view_changes: BTreeMap<ReplicaId, Verified<Signed<ViewChange>>>,
    new_view: Option<Verified<Signed<NewView>>>,
}

impl KnownViews {
    /// Returns the verified copy of `message`. A VIEW-CHANGE must come from its signer, while any replica may forward a NEW-VIEW.
    pub fn get(&self, from: ReplicaId, message: &Message) -> Option<VerifiedMessage> {
        match message {
            Message::ViewChange(change) => {
                self.view_changes.get(&from).filter(|known| ***known == *change).cloned().map(VerifiedMessage::ViewChange)
            }
            Message::NewView(new_view) => self.new_view.clone().filter(|known| **known == *new_view).map(VerifiedMessage::NewView),
            _ => None,
        }
    }

    /// Records `message` if it is a VIEW-CHANGE or a NEW-VIEW.
    pub fn add(&mut self, message: &VerifiedMessage) {
        match message {
            VerifiedMessage::ViewChange(change) => {
                self.view_changes.insert(change.replica, change.clone());
            }
            VerifiedMessage::NewView(new_view) => self.new_view = Some(new_view.clone()),
            _ => {}
        }
    }
}
