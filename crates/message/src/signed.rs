//! Signing, signature domains, and the [`Signed`] and [`Verified`] wrappers.

use crate::codec::DecodeError;
use crate::signature_cache::SignatureCache;
use crate::{Blob, Blobs, ClientId, Epoch, PROTOCOL_VERSION, ReplicaId, Request, Timestamp, codec};
use pbft_crypto::{Digest, PublicKey, SecretKey, Signature, SignedDigest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::Bytes;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// The signer of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    /// A replica. Its key is in the genesis.
    Replica(ReplicaId),
    /// A client. Its id is its key.
    Client(ClientId),
}

/// A message body that can be signed (R1).
pub trait Body: Serialize + DeserializeOwned {
    /// The type tag that the signature covers. Never reused for another type.
    const TYPE: u8;

    /// The signer that the body names.
    fn signer(&self) -> Party;

    /// Decodes a body. A large one shares the buffer of `bytes` instead of copying it.
    fn decode_shared(bytes: &Blob) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}

/// The cluster and epoch that a signature is bound to. It is invalid in any other (R1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Domain {
    /// The hash of the genesis.
    pub cluster: Digest,
    /// The configuration epoch.
    pub epoch: Epoch,
}

impl Domain {
    /// The digest to sign for an encoded body of the given type (R1).
    pub fn digest(&self, message_type: u8, body: &[u8]) -> Digest {
        let parts: [&[u8]; 5] =
            [&PROTOCOL_VERSION.to_le_bytes(), self.cluster.as_bytes(), &self.epoch.0.to_le_bytes(), &[message_type], body];
        Digest::of("pbft signature", &parts)
    }

    pub(crate) fn body_digest<T: Body>(&self, body: &T) -> Digest {
        self.digest(T::TYPE, &codec::encode(body))
    }
}

/// A body, its original encoding, and an unverified signature. Cheap to clone.
#[derive(Clone)]
pub struct Signed<T>(Arc<Parts<T>>);

struct Parts<T> {
    body: T,
    bytes: Blob,
    signature: Signature,
    /// The cached digest for the first domain requested. Several parts of a replica need it.
    cached_digest: OnceLock<(Domain, Digest)>,
}

impl<T: Body> Signed<T> {
    /// The digest that the signature must cover. It is computed from the bytes with which this value was received or built.
    pub fn digest(&self, domain: &Domain) -> Digest {
        let hash = || domain.digest(T::TYPE, &self.0.bytes);
        let (known, digest) = self.0.cached_digest.get_or_init(|| (*domain, hash()));
        if known == domain { *digest } else { hash() }
    }

    /// Joins a reconstructed body with a signature that was sent separately, as in a certificate.
    pub(crate) fn from_parts(body: T, signature: Signature) -> Self {
        let bytes = Blob::from(codec::encode(&body));
        Self::received(body, bytes, signature)
    }

    /// Wraps a body together with the bytes that it was decoded from.
    pub(crate) fn received(body: T, bytes: Blob, signature: Signature) -> Self {
        Self(Arc::new(Parts { body, bytes, signature, cached_digest: OnceLock::new() }))
    }

    fn sign(body: T, domain: &Domain, key: &SecretKey) -> Self {
        let bytes = Blob::from(codec::encode(&body));
        let digest = domain.digest(T::TYPE, &bytes);
        Self(Arc::new(Parts { body, bytes, signature: key.sign(&digest), cached_digest: (*domain, digest).into() }))
    }
}

impl Signed<Request> {
    /// Signs a request with a key that another program holds. `sign` gets the digest, and returns `None` if it cannot sign.
    pub fn sign_with(request: Request, domain: &Domain, sign: impl FnOnce(&Digest) -> Option<Signature>) -> Option<Self> {
        sign(&domain.body_digest(&request)).map(|signature| Self::from_parts(request, signature))
    }

    /// A copy that owns its bytes. A request inside a batch shares the batch's buffer and would keep it in memory.
    pub(crate) fn detached(&self) -> Self {
        let bytes = Blob::from(&*self.0.bytes);
        let operations = Blobs::end_of(&bytes, codec::encoded_size(&self.operations));
        let copy = Self::received(Request { operations, ..**self }, bytes, self.0.signature);
        copy.copy_digest_from(self);
        copy
    }

    /// Reuses the cached digest of another copy of the same request.
    pub(crate) fn copy_digest_from(&self, same: &Self) {
        if let Some(cached_digest) = same.0.cached_digest.get() {
            self.0.cached_digest.get_or_init(|| *cached_digest);
        }
    }
}

impl<T> Signed<T> {
    /// The signature.
    pub fn signature(&self) -> Signature {
        self.0.signature
    }

    /// The size of the encoded body and signature, in bytes.
    pub fn size(&self) -> usize {
        self.0.bytes.len().saturating_add(72)
    }
}

impl<T> Deref for Signed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.body
    }
}

/// Omits the bytes and the cached digest, which derive from the body.
impl<T: fmt::Debug> fmt::Debug for Signed<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Signed").field("body", &self.0.body).field("signature", &self.0.signature).finish()
    }
}

impl<T> PartialEq for Signed<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.bytes == other.0.bytes && self.0.signature == other.0.signature
    }
}

impl<T> Eq for Signed<T> {}

impl<T> Serialize for Signed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.0.bytes, &self.0.signature).serialize(serializer)
    }
}

impl<'de, T: Body> Deserialize<'de> for Signed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (bytes, signature) = <(Blob, Signature)>::deserialize(deserializer)?;
        let body = T::decode_shared(&bytes).map_err(serde::de::Error::custom)?;
        Ok(Self::received(body, bytes, signature))
    }
}

/// A value whose signatures have been checked.
///
/// It cannot be decoded, and only this crate builds it: in an [`Authenticator`](crate::Authenticator) after checking, or in a
/// [`Signer`] after signing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified<T>(T);

impl<T> Verified<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(value)
    }

    /// Unwraps the value.
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<T> Deref for Verified<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// Signs messages for one replica in one domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signer {
    replica: ReplicaId,
    domain: Domain,
    key: SecretKey,
    cache: Option<SignatureCache>,
}

impl Signer {
    /// A signer for `replica`, which must own `key`.
    pub const fn new(replica: ReplicaId, domain: Domain, key: SecretKey) -> Self {
        Self { replica, domain, key, cache: None }
    }

    pub(crate) fn with_cache(self, cache: Option<SignatureCache>) -> Self {
        Self { cache, ..self }
    }

    /// The replica that this signer signs for.
    pub const fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// The public key that verifies its signatures.
    pub fn public_key(&self) -> PublicKey {
        self.key.public()
    }

    /// A signer with the same key for another replica id and domain.
    pub(crate) fn reseated(&self, replica: ReplicaId, domain: Domain) -> Self {
        Self { replica, domain, ..self.clone() }
    }

    /// A signer with the same replica and key for another domain, such as another epoch (R22).
    pub fn in_domain(&self, domain: Domain) -> Self {
        Self { domain, ..self.clone() }
    }

    pub(crate) const fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Signs a body.
    pub fn sign<T: Body>(&self, body: T) -> Verified<Signed<T>> {
        let signed = Signed::sign(body, &self.domain, &self.key);
        if let Some(cache) = &self.cache {
            let digest = signed.digest(&self.domain);
            cache.remember(SignedDigest { key: self.key.public(), digest, signature: signed.signature() });
        }
        Verified::new(signed)
    }
}

/// Signs a request with its client's key.
pub fn sign_request(request: Request, domain: &Domain, key: &SecretKey) -> Signed<Request> {
    Signed::sign(request, domain, key)
}

impl Body for Request {
    const TYPE: u8 = 1;

    fn signer(&self) -> Party {
        Party::Client(self.client)
    }

    fn decode_shared(bytes: &Blob) -> Result<Self, DecodeError> {
        let (client, timestamp, operations): (ClientId, Timestamp, Vec<&Bytes>) = codec::decode(bytes)?;
        Ok(Self { client, timestamp, operations: Blobs::end_of(bytes, codec::encoded_size(&operations)) })
    }
}
