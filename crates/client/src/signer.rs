//! Signs requests with a key that another program holds, such as `ssh-agent`.
//!
//! The driver asks for these signatures, which keeps the session free of I/O.

use pbft_crypto::{Digest, PublicKey, Signature};
use pbft_message::{Authenticator, Blob, Blobs, ClientId, Request, RequestRefusal, Signed, Timestamp};
use pbft_protocol::session::{Session, SubmitError};
use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

type Sign = dyn Fn(&Digest) -> Option<Signature> + Send + Sync + RefUnwindSafe;

/// A client's signing key whose secret half is outside this process. It is meant for the rare requests of an operator, because the
/// client does nothing else while it waits for a signature.
#[derive(Clone)]
pub struct ExternalSigner {
    pub(crate) client: ClientId,
    sign: Arc<Sign>,
}

impl ExternalSigner {
    /// `sign` returns the Ed25519 signature of a digest's 32 bytes. If it returns `None`, the request is not sent, and fails with
    /// [`RequestRefusal::BadSignature`].
    pub fn new(key: PublicKey, sign: impl Fn(&Digest) -> Option<Signature> + Send + Sync + RefUnwindSafe + 'static) -> Self {
        Self { client: ClientId(key), sign: Arc::new(sign) }
    }

    /// The counterpart of [`Session::sign`].
    pub(crate) fn sign(
        &self,
        session: &Session,
        timestamp: Timestamp,
        operations: &[Blob],
    ) -> Result<Signed<Request>, SubmitError> {
        let request = Request { client: self.client, timestamp, operations: Blobs::new(operations) };
        let authenticator = Authenticator::for_chain(session.chain().clone());
        let signed = Signed::sign_with(request, authenticator.request_domain(), &*self.sign);
        let signed = signed.ok_or(SubmitError::Refused(RequestRefusal::BadSignature))?;
        session.chain().check_request(&signed).map(|()| signed).map_err(SubmitError::Refused)
    }
}

impl fmt::Debug for ExternalSigner {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ExternalSigner of {:?}", self.client)
    }
}
