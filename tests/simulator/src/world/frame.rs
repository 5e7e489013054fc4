//! An encoded message in transit between replicas.

use pbft_crypto::PublicKey;
use pbft_message::{Authenticator, Envelope, Epoch, Invalid, Message, ReplicaId, VerifiedMessage, codec};
use std::cell::OnceCell;
use std::rc::Rc;

/// An encoded message. All recipients of a broadcast share one frame, so it is decoded and verified only once.
pub struct Frame {
    /// The signing key of the sender, which its connection proves.
    pub sender: PublicKey,
    pub bytes: Vec<u8>,
    decoded: OnceCell<Result<Envelope, codec::DecodeError>>,
    /// The first verdict, and the epoch of the recipient that gave it.
    verified: OnceCell<(Epoch, Result<VerifiedMessage, Invalid>)>,
}

impl Frame {
    pub fn new(sender: PublicKey, epoch: Epoch, message: &Message) -> Rc<Self> {
        Rc::new(Self { sender, bytes: Envelope::encode(epoch, message), decoded: OnceCell::new(), verified: OnceCell::new() })
    }

    /// The decoded message with its epoch.
    pub fn envelope(&self) -> &Result<Envelope, codec::DecodeError> {
        self.decoded.get_or_init(|| Envelope::decode(&self.bytes))
    }

    /// The result of verifying the decoded `message` as sent by `sender`.
    pub fn verified(
        &self,
        sender: ReplicaId,
        message: &Message,
        authenticator: &Authenticator,
    ) -> Result<VerifiedMessage, Invalid> {
        let (epoch, verify) = (authenticator.chain().epoch(), || authenticator.verify_message(sender, message.clone()));
        let (first_epoch, verdict) = self.verified.get_or_init(|| (epoch, verify()));
        if *first_epoch == epoch { verdict.clone() } else { verify() }
    }
}
