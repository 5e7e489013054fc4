//! Scripted prefixes: builder methods that advance the initial state without exploring the states on the way.

use crate::model::{PbftModel, Step};
use crate::node::Event;
use crate::table::Entry;
use pbft_crypto::Digest;
use pbft_message::{Message, SequenceNumber, View};

impl PbftModel {
    /// The digest of value 0 or 1.
    fn value(&self, index: usize) -> Digest {
        self.world.values[index].digest()
    }

    /// Submits the client request for value `index` to a replica.
    pub fn request(self, replica: u32, index: usize) -> Self {
        self.apply(replica, Event::Request(index))
    }

    /// Lets a replica's time run out, so that it wishes for the next view.
    pub fn timeout(self, replica: u32) -> Self {
        self.apply(replica, Event::Timeout)
    }

    /// Makes three replicas leave their view. Two of them time out, the third seconds their wish, and so each sees a quorum (R10).
    pub fn leave_view(self, [one, other]: [u32; 2], third: u32) -> Self {
        let mut model = self.timeout(one).timeout(other);
        for (from, to) in [(one, third), (other, third), (other, one), (third, one), (one, other), (third, other)] {
            model = model.deliver(from, to, "suspect");
        }
        model
    }

    /// Delivers all available messages of type `name` from one replica to another. Panics if none has an effect.
    pub fn deliver(self, from: u32, to: u32, name: &str) -> Self {
        self.deliver_where(to, |entry| entry.from == from && entry.message.name() == name)
    }

    /// Like [`deliver`](Self::deliver), for the SUSPECT of one view.
    pub fn deliver_suspect(self, from: u32, to: u32, view: u64) -> Self {
        self.deliver_where(to, |entry| entry.from == from && entry.message == Message::Suspect { view: View(view) })
    }

    /// Like [`deliver`](Self::deliver), for the messages about one value.
    pub fn deliver_value(self, from: u32, to: u32, name: &str, value: usize) -> Self {
        let digest = self.value(value);
        self.deliver_where(to, |entry| {
            entry.from == from && entry.message.name() == name && subject(&entry.message).is_some_and(|(_, found)| found == digest)
        })
    }

    /// Like [`deliver_value`](Self::deliver_value), for one sequence number.
    pub fn deliver_number(self, from: u32, to: u32, name: &str, value: usize, number: u64) -> Self {
        let wanted = Some((SequenceNumber(number), self.value(value)));
        self.deliver_where(to, |entry| entry.from == from && entry.message.name() == name && subject(&entry.message) == wanted)
    }

    /// Delivers the first NEW-VIEW from `from` that proposes exactly `values`.
    pub fn deliver_new_view(mut self, from: u32, to: u32, values: &[usize]) -> Self {
        let digests: Vec<Digest> = values.iter().map(|value| self.value(*value)).collect();
        let wanted = |entry: &Entry| match &entry.message {
            Message::NewView(new_view) => {
                entry.from == from && new_view.pre_prepares.iter().map(|header| header.digest).eq(digests.iter().copied())
            }
            _ => false,
        };
        let first = self.deliverable(self.initial()).into_iter().find(|id| self.inspect(*id, wanted));
        let first = first.expect("no NEW-VIEW matches the scripted step");
        assert!(self.try_apply(to, Event::Deliver(first)), "the scripted NEW-VIEW has no effect");
        self
    }

    fn deliver_where(mut self, to: u32, wanted: impl Fn(&Entry) -> bool) -> Self {
        let mut any = false;
        for id in self.deliverable(self.initial()) {
            if self.inspect(id, &wanted) {
                any |= self.try_apply(to, Event::Deliver(id));
            }
        }
        assert!(any, "the scripted step matches no message that has an effect");
        self
    }

    fn apply(mut self, replica: u32, event: Event) -> Self {
        assert!(self.try_apply(replica, event), "the scripted event is impossible or has no effect");
        self
    }

    fn try_apply(&mut self, replica: u32, event: Event) -> bool {
        let next = self.after(self.initial(), Step { replica, happening: event });
        let applied = next.is_some();
        if let Some(next) = next {
            self.set_initial(next);
        }
        applied
    }
}

/// The sequence number and digest that a proposal or vote refers to.
fn subject(message: &Message) -> Option<(SequenceNumber, Digest)> {
    match message {
        Message::PrePrepare { header, .. } => Some((header.sequence, header.digest)),
        Message::Prepare { prepare, .. } => Some((prepare.sequence, prepare.digest)),
        Message::Commit(commit) => Some((commit.sequence, commit.digest)),
        _ => None,
    }
}
