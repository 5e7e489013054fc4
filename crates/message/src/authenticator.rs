//! Validation of incoming messages and verification of their signatures.
//!
//! Checking has two steps. First `rules` validates the structure and collects each signature as a *claim* ([`SignedDigest`]). Then
//! all the claims are verified in one batch.

mod batch_cache;
mod rules;

use crate::signature_cache::SignatureCache;
use crate::{
    Batch, Blob, Body, Chain, ChainError, CommitCertificate, Domain, Epoch, Evidence, Genesis, Invalid, InvalidBatch, Message,
    NewView, PrePrepare, PreparedCertificate, Proposal, ReplicaId, Request, RequestRefusal, Signed, Signer, StableCertificate,
    Statement, Verified, VerifiedMessage, ViewChange, sign_request,
};
use batch_cache::BatchCache;
use pbft_crypto::{Job, SecretKey, SignedDigest, Workers};
use std::ops::Range;
use std::sync::Arc;

type Check = Result<(), Invalid>;

/// Checks the messages of one epoch. It is the only way to turn received data into [`Verified`] values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticator {
    chain: Chain,
    genesis: Arc<Genesis>,
    domain: Domain,
    request_domain: Domain,
    cache: Option<SignatureCache>,
    batches: BatchCache,
}

/// A structurally valid message whose signatures are not yet verified.
struct Pending {
    message: VerifiedMessage,
    /// Indices of the message's own claims.
    claims: Range<usize>,
    /// Indices of the claims for the client signatures in its batch.
    body_claims: Range<usize>,
}

impl Authenticator {
    /// An authenticator for the first epoch of the genesis.
    pub fn new(genesis: Arc<Genesis>) -> Self {
        Self::for_chain(Chain::new(genesis))
    }

    /// An authenticator for the newest epoch of a chain (R22).
    pub fn for_chain(chain: Chain) -> Self {
        let (genesis, domain) = (chain.head().amended().clone(), *chain.head().domain());
        let request_domain = Domain { epoch: Epoch(0), ..domain };
        Self { chain, genesis, domain, request_domain, cache: None, batches: BatchCache::default() }
    }

    /// Like [`for_chain`](Self::for_chain), but shares this authenticator's signature cache.
    #[must_use]
    pub fn with_chain(&self, chain: Chain) -> Self {
        if chain == self.chain { self.clone() } else { Self { cache: self.cache.clone(), ..Self::for_chain(chain) } }
    }

    /// An authenticator for this epoch or an earlier one. `None` for a later one.
    pub fn in_epoch(&self, epoch: Epoch) -> Option<Self> {
        Some(self.with_chain(self.chain.up_to(epoch)?))
    }

    /// The hand-offs that lead to this epoch.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    /// An authenticator that caches valid signatures and does not verify them again (R11).
    ///
    /// The cache holds up to twice `signatures` entries of about 160 bytes each. Clones share it.
    pub fn with_memory(genesis: Arc<Genesis>, signatures: usize) -> Self {
        Self { cache: Some(SignatureCache::new(signatures)), ..Self::new(genesis) }
    }

    /// A signer for a replica in this domain. Its signatures go straight into the signature cache, if there is one.
    pub fn signer(&self, replica: ReplicaId, key: SecretKey) -> Signer {
        Signer::new(replica, self.domain, key).with_cache(self.cache.clone())
    }

    /// Signs a request in a replica's own name.
    #[doc(hidden)]
    pub fn sign_report(&self, request: Request, signer: &Signer) -> Signed<Request> {
        self.sign_request(request, signer.key())
    }

    /// Signs a request with a client's key, and caches the signature as [`signer`](Self::signer) does.
    pub fn sign_request(&self, request: Request, key: &SecretKey) -> Signed<Request> {
        let signed = sign_request(request, &self.request_domain, key);
        if let Some(cache) = &self.cache {
            cache.remember(self.claim(&signed, key.public()));
        }
        signed
    }

    /// Verifies the claims. On failure, returns the indices of the invalid ones.
    fn check(&self, claims: &[SignedDigest]) -> Result<(), Vec<usize>> {
        self.check_on(claims, &Workers::NONE)
    }

    fn check_on(&self, claims: &[SignedDigest], workers: &Workers<impl Fn(&mut [Job<'_>])>) -> Result<(), Vec<usize>> {
        match &self.cache {
            Some(cache) => cache.check(claims, workers),
            None => workers.verify_all(claims),
        }
    }

    /// The domain of clients' signatures. It is always that of epoch 0, so that requests survive a change of epoch (R1).
    pub const fn request_domain(&self) -> &Domain {
        &self.request_domain
    }

    /// The domain of replicas' signatures.
    pub const fn domain(&self) -> &Domain {
        &self.domain
    }

    /// The keys and parameters of the epoch: the [amended](crate::Configuration::amended) genesis.
    pub const fn genesis(&self) -> &Arc<Genesis> {
        &self.genesis
    }

    /// Checks messages from the given senders, verifying all signatures in one batch. Results are in input order.
    pub fn verify_messages(&self, messages: Vec<(ReplicaId, Message)>) -> Vec<Result<VerifiedMessage, Invalid>> {
        self.verify_messages_on(messages, &Workers::NONE)
    }

    /// Like [`verify_messages`](Self::verify_messages), with many signatures spread over `workers`, also those of a single batch.
    pub fn verify_messages_on(
        &self,
        messages: Vec<(ReplicaId, Message)>,
        workers: &Workers<impl Fn(&mut [Job<'_>])>,
    ) -> Vec<Result<VerifiedMessage, Invalid>> {
        let mut claims = Vec::new();
        let validate = |(sender, message)| {
            let start = claims.len();
            self.validate(sender, message, &mut claims).inspect_err(|_| claims.truncate(start))
        };
        let pending: Vec<_> = messages.into_iter().map(validate).collect();
        let culprits = self.check_on(&claims, workers).err().unwrap_or_default();
        let bad = |range: &Range<usize>| {
            let first = culprits.partition_point(|culprit| *culprit < range.start);
            culprits.get(first).is_some_and(|culprit| range.contains(culprit))
        };
        let settle = |pending: Pending| {
            if bad(&pending.claims) {
                return Err(Invalid::BadSignature);
            }
            if bad(&pending.body_claims) {
                return with_invalid_body(pending.message);
            }
            if let Some(batch) = pending.message.batch() {
                self.batches.remember(batch);
            }
            Ok(pending.message)
        };
        pending.into_iter().map(|pending| pending.and_then(settle)).collect()
    }

    /// Checks one message.
    pub fn verify_message(&self, sender: ReplicaId, message: Message) -> Result<VerifiedMessage, Invalid> {
        self.verify_messages(vec![(sender, message)]).pop().unwrap_or(Err(Invalid::BadSignature))
    }

    /// Checks client requests, verifying all signatures in one batch. Results are in input order. A request that only an
    /// earlier epoch's limits allow passes too, so that it can be answered from the reply cache.
    pub fn verify_requests(&self, requests: Vec<Signed<Request>>) -> Vec<Result<Verified<Signed<Request>>, RequestRefusal>> {
        self.verify_requests_on(requests, &Workers::NONE)
    }

    /// Like [`verify_requests`](Self::verify_requests), with many signatures spread over `workers`.
    pub fn verify_requests_on(
        &self,
        requests: Vec<Signed<Request>>,
        workers: &Workers<impl Fn(&mut [Job<'_>])>,
    ) -> Vec<Result<Verified<Signed<Request>>, RequestRefusal>> {
        let claims: Vec<_> = requests.iter().map(|request| self.claim(request, request.client.0)).collect();
        let culprits = self.check_on(&claims, workers).err().unwrap_or_default();
        let settle = |(index, request): (usize, Signed<Request>)| {
            self.chain().check_request(&request)?;
            if culprits.binary_search(&index).is_ok() {
                return Err(RequestRefusal::BadSignature);
            }
            Ok(Verified::new(request))
        };
        requests.into_iter().enumerate().map(settle).collect()
    }

    /// Checks only the outer signature of a replica's message. This suffices for a vote or a header.
    pub fn verify_signed<T: Body>(&self, signed: Signed<T>) -> Result<Verified<Signed<T>>, Invalid> {
        self.verify(signed, |this, signed, claims| this.signed(signed, claims).map(|_| ()))
    }

    /// Checks only the outer signature of a statement.
    pub fn verify_statement(&self, statement: &Statement) -> Result<(), Invalid> {
        let mut claims = Vec::new();
        match statement {
            Statement::PrePrepare(header) => self.signed(header, &mut claims),
            Statement::Prepare(prepare) => self.signed(prepare, &mut claims),
            Statement::Commit(commit) => self.signed(commit, &mut claims),
            Statement::Checkpoint(checkpoint) => self.signed(checkpoint, &mut claims),
            Statement::ViewChange(change) => self.signed(change, &mut claims),
            Statement::NewView(new_view) => self.signed(new_view, &mut claims),
        }?;
        self.check(&claims).map_err(|_| Invalid::BadSignature)
    }

    /// Checks a pre-prepare given as its content and the primary's signature (R5).
    pub fn verify_header(
        &self,
        header: PrePrepare,
        signature: pbft_crypto::Signature,
    ) -> Result<Verified<Signed<PrePrepare>>, Invalid> {
        self.verify(Signed::from_parts(header, signature), Self::header)
    }

    /// Checks a view change, including its certificates (R11).
    pub fn verify_view_change(&self, change: Signed<ViewChange>) -> Result<Verified<Signed<ViewChange>>, Invalid> {
        self.verify(change, Self::view_change)
    }

    /// Checks a new-view and the messages in it (R12). The caller must still check [`NewView::follows`].
    pub fn verify_new_view(&self, new_view: Signed<NewView>) -> Result<Verified<Signed<NewView>>, Invalid> {
        self.verify(new_view, Self::new_view)
    }

    /// Checks a prepared certificate (R5).
    pub fn verify_prepared(&self, certificate: PreparedCertificate) -> Result<Verified<PreparedCertificate>, Invalid> {
        self.verify(certificate, Self::prepared)
    }

    /// Checks a commit certificate of either kind (R6, R31).
    pub fn verify_committed(&self, certificate: CommitCertificate) -> Result<Verified<CommitCertificate>, Invalid> {
        self.verify(certificate, Self::committed)
    }

    /// Checks a stable certificate (R9).
    pub fn verify_stable(&self, certificate: StableCertificate) -> Result<Verified<StableCertificate>, Invalid> {
        self.verify(certificate, Self::stable)
    }

    /// Checks a batch body: its encoding, limits and client signatures (R4).
    pub fn verify_body(&self, body: Blob) -> Proposal {
        let mut claims = Vec::new();
        let proposal = self.body(body, &mut claims);
        if self.check(&claims).is_err() {
            return mark_forged(proposal);
        }
        if let Proposal::Valid(batch) = &proposal {
            self.batches.remember(batch);
        }
        proposal
    }

    /// Caches a batch, so that a copy from a peer is not verified again while this one is in memory.
    pub fn remember(&self, batch: &Verified<Batch>) {
        self.batches.remember(batch);
    }

    /// Checks that evidence proves the fault that it claims (R17).
    pub fn verify_evidence(&self, evidence: Evidence) -> Result<Verified<Evidence>, Invalid> {
        self.verify(evidence, Self::evidence)
    }

    fn verify<T>(&self, value: T, check: impl FnOnce(&Self, &T, &mut Vec<SignedDigest>) -> Check) -> Result<Verified<T>, Invalid> {
        let mut claims = Vec::new();
        check(self, &value, &mut claims)?;
        self.check(&claims).map_err(|_| Invalid::BadSignature)?;
        Ok(Verified::new(value))
    }

    /// Checks everything but the signatures, which it appends to `claims`.
    fn validate(&self, sender: ReplicaId, message: Message, claims: &mut Vec<SignedDigest>) -> Result<Pending, Invalid> {
        let start = claims.len();
        let mut body_claims = 0..0;
        let message = match message {
            Message::PrePrepare { header, body } => {
                self.header(&header, claims)?;
                from_sender(sender, header.replica)?;
                let body_start = claims.len();
                let body = self.body(body, claims);
                if body.digest() != header.digest {
                    return Err(Invalid::WrongBody);
                }
                body_claims = body_start..claims.len();
                VerifiedMessage::PrePrepare { header: Verified::new(header), body }
            }
            Message::Prepare { prepare, pre_prepare } => {
                from_sender(sender, prepare.replica)?;
                if prepare.replica == self.genesis.primary(prepare.view) && !self.chain.head().has_fast_path() {
                    return Err(Invalid::WrongRole);
                }
                self.signed(&prepare, claims)?;
                VerifiedMessage::Prepare { prepare: Verified::new(prepare), pre_prepare }
            }
            Message::Commit(commit) => {
                from_sender(sender, commit.replica)?;
                self.signed(&commit, claims)?;
                VerifiedMessage::Commit(Verified::new(commit))
            }
            Message::Checkpoint(checkpoint) => {
                from_sender(sender, checkpoint.replica)?;
                self.signed(&checkpoint, claims)?;
                VerifiedMessage::Checkpoint(Verified::new(checkpoint))
            }
            Message::ViewChange(change) => {
                from_sender(sender, change.replica)?;
                self.view_change(&change, claims)?;
                VerifiedMessage::ViewChange(Verified::new(change))
            }
            Message::NewView(new_view) => {
                self.new_view(&new_view, claims)?;
                VerifiedMessage::NewView(Verified::new(new_view))
            }
            Message::Body(body) => {
                let body = self.body(body, claims);
                body_claims = start..claims.len();
                VerifiedMessage::Body(body)
            }
            Message::Committed { certificate, body } => {
                self.committed(&certificate, claims)?;
                let body_start = claims.len();
                let body = self.body(body, claims);
                if body.digest() != certificate.digest {
                    return Err(Invalid::WrongBody);
                }
                body_claims = body_start..claims.len();
                let body = match body {
                    Proposal::Null => None,
                    Proposal::Valid(batch) => Some(batch),
                    Proposal::Invalid(_) => {
                        return Err(Invalid::WrongBody);
                    }
                };
                VerifiedMessage::Committed { certificate: Verified::new(certificate), body }
            }
            Message::Certified(certificate) => {
                self.committed(&certificate, claims)?;
                VerifiedMessage::Committed { certificate: Verified::new(certificate), body: None }
            }
            Message::Stable(certificate) => {
                self.stable(&certificate, claims)?;
                VerifiedMessage::Stable(Verified::new(certificate))
            }
            Message::Evidence(evidence) => {
                self.evidence(&evidence, claims)?;
                VerifiedMessage::Evidence(Verified::new(evidence))
            }
            Message::Request(request) => {
                self.genesis.parameters.check_request(&request).map_err(Invalid::BadRequest)?;
                claims.push(self.claim(&request, request.client.0));
                VerifiedMessage::Request(Verified::new(request))
            }
            Message::Suspect { view } => VerifiedMessage::Suspect { view },
            Message::Heartbeat { view, counter } => VerifiedMessage::Heartbeat { view, counter },
            Message::Pace(pace) => VerifiedMessage::Pace(pace),
            Message::Status(status) => VerifiedMessage::Status(status),
            Message::FetchBody { digest } => VerifiedMessage::FetchBody { digest },
            Message::Notice(notice) => VerifiedMessage::Notice(notice),
            Message::FetchState(fetch) => VerifiedMessage::FetchState(fetch),
            Message::State(reply) => VerifiedMessage::State(reply),
            Message::Witness(response) => {
                self.votes(&response.votes, claims)?;
                VerifiedMessage::Witness(Box::new(Verified::new(*response)))
            }
            Message::HandOffs(hand_offs) => VerifiedMessage::HandOffs(match self.chain.extend(&hand_offs) {
                // A correct peer announces its newest hand-off without knowing how far behind the receiver is.
                Err(ChainError::Missing(_)) => self.chain.clone(),
                extended => extended.map_err(|_| Invalid::BadCertificate)?,
            }),
            Message::FetchHandOffs => VerifiedMessage::HandOffs(self.chain.clone()),
            // Ingress handles this message before verification.
            Message::Relay(_) => return Err(Invalid::WrongRole),
            // Ingress drops this message before verification.
            #[cfg(pbft_next_wire)]
            Message::Note => return Err(Invalid::WrongRole),
        };
        let end = if body_claims.is_empty() { claims.len() } else { body_claims.start };
        Ok(Pending { message, claims: start..end, body_claims })
    }
}

fn from_sender(sender: ReplicaId, signer: ReplicaId) -> Check {
    if sender == signer { Ok(()) } else { Err(Invalid::NotTheSender) }
}

/// Handles a bad client signature in a batch. A proposal or fetched body is kept, marked invalid, since it may be evidence.
fn with_invalid_body(message: VerifiedMessage) -> Result<VerifiedMessage, Invalid> {
    match message {
        VerifiedMessage::PrePrepare { header, body } => Ok(VerifiedMessage::PrePrepare { header, body: mark_forged(body) }),
        VerifiedMessage::Body(body) => Ok(VerifiedMessage::Body(mark_forged(body))),
        _ => Err(Invalid::BadSignature),
    }
}

/// Marks a batch as invalid because of a bad client signature.
fn mark_forged(proposal: Proposal) -> Proposal {
    match proposal {
        Proposal::Valid(batch) => Proposal::Invalid(InvalidBatch {
            body: batch.bytes().clone(),
            digest: batch.digest(),
            reason: "a client's signature does not verify".to_owned(),
        }),
        other => other,
    }
}
