use pbft_message::{Authenticator, Invalid, Message, ReplicaId, VerifiedMessage, codec};
use std::cell::OnceCell;
use std::rc::Rc;

/// A replica's message on its way, to many perhaps. What all of them make of it alike is worked out once.
pub struct Frame {
    pub bytes: Vec<u8>,
    decoded: OnceCell<Result<Message, codec::DecodeError>>,
    verified: OnceCell<Result<VerifiedMessage, Invalid>>,
}

impl Frame {
    pub fn of(message: &Message) -> Rc<Self> {
        Rc::new(Self { bytes: codec::encode(message), decoded: OnceCell::new(), verified: OnceCell::new() })
    }

    /// What its bytes say.
    pub fn message(&self) -> &Result<Message, codec::DecodeError> {
        self.decoded.get_or_init(|| codec::decode(&self.bytes))
    }

    /// The message that it holds, verified as its sender's.
    pub fn verified(
        &self,
        sender: ReplicaId,
        message: &Message,
        authenticator: &Authenticator,
    ) -> Result<VerifiedMessage, Invalid> {
        self.verified.get_or_init(|| authenticator.verify_message(sender, message.clone())).clone()
    }
}
