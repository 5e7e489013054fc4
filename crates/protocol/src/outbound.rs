//! The hook between a replica and the network through which tests inject Byzantine behaviour. Correct replicas install none.

use crate::Now;
use pbft_message::{Message, ReplicaId, ReplicaMessage};

/// A message shown to the [`Outbound`] hook.
#[derive(Debug)]
pub enum Traffic<'a> {
    /// A message about to be sent to another replica.
    Leaving {
        /// The recipient.
        to: ReplicaId,
        /// The message.
        message: Box<Message>,
    },
    /// Replies or a refusal about to be sent to the client that they name.
    Answering {
        /// [`ReplicaMessage::Replies`] or [`ReplicaMessage::Refused`]; or the answer to a read, a service query or ATTEST.
        message: Box<ReplicaMessage>,
    },
    /// A message received from another replica.
    Received {
        /// The sender.
        from: ReplicaId,
        /// The message as received, not yet verified.
        message: &'a Message,
    },
}

/// A message that the [`Outbound`] hook decides to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outgoing {
    /// A message for a replica. It is dropped if addressed to an unknown replica. For one addressed to the sender, see [`Outbound`].
    Replica(ReplicaId, Message),
    /// Replies or a refusal for the client that they name. Replies all go to the client of the first one.
    Client(ReplicaMessage),
}

impl Traffic<'_> {
    /// The messages that a correct replica sends for this traffic.
    pub fn unchanged(self) -> Vec<Outgoing> {
        match self {
            Self::Leaving { to, message } => vec![Outgoing::Replica(to, *message)],
            Self::Answering { message } => vec![Outgoing::Client(*message)],
            Self::Received { .. } => Vec::new(),
        }
    }
}

/// A hook that replaces each outgoing message by any number of messages to any recipients. For [`Traffic::Received`], the
/// returned messages are sent in addition, and one that is addressed to the hook's own replica replaces the received message.
pub type Outbound = Box<dyn FnMut(Now, Traffic<'_>) -> Vec<Outgoing> + Send>;
