//! An encoded message in transit between replicas.

use pbft_message::{Authenticator, Invalid, Message, ReplicaId, VerifiedMessage, codec};
use std::cell::OnceCell;
use std::rc::Rc;

/// An encoded message. All recipients of a broadcast share one frame, so it is decoded and verified only once.
pub struct Frame {
    pub bytes: Vec<u8>,
    decoded: OnceCell<Result<Message, codec::DecodeError>>,
    verified: OnceCell<Result<VerifiedMessage, Invalid>>,
}

impl Frame {
    pub fn of(message: &Message) -> Rc<Self> {
        Rc::new(Self { bytes: codec::encode(message), decoded: OnceCell::new(), verified: OnceCell::new() })
    }

    /// The decoded message.
    pub fn message(&self) -> &Result<Message, codec::DecodeError> {
        self.decoded.get_or_init(|| codec::decode(&self.bytes))
    }

    /// The result of verifying the decoded `message` as sent by `sender`.
    pub fn verified(
        &self,
        sender: ReplicaId,
        message: &Message,
        authenticator: &Authenticator,
    ) -> Result<VerifiedMessage, Invalid> {
        self.verified.get_or_init(|| authenticator.verify_message(sender, message.clone())).clone()
    }
}
