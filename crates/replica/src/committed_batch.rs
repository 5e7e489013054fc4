//! A committed batch with its certificate, as journals and backups hold it.

use pbft_message::{Authenticator, Batch, Blob, CommitCertificate, NULL_DIGEST, Proposal, SequenceNumber, Verified, View, codec};
use pbft_protocol::agreement::Record;
use pbft_protocol::execution::Ordered;

/// A batch with the proof that it is committed.
#[derive(Clone, Debug)]
pub(crate) struct CommittedBatch {
    pub certificate: Verified<CommitCertificate>,
    /// `None` for the null request.
    pub body: Option<Verified<Batch>>,
}

impl CommittedBatch {
    /// Encodes the batch as an attachment of a backup file.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(&(&*self.certificate, self.body.as_ref().map(|body| body.bytes())))
    }

    /// Decodes and verifies the attachment that must hold the batch at `sequence`. The error describes the defect.
    pub fn verify(attachment: &[u8], sequence: SequenceNumber, authenticator: &Authenticator) -> Result<Self, String> {
        let (certificate, body): (CommitCertificate, Option<Blob>) =
            codec::decode(attachment).map_err(|error| error.to_string())?;
        if certificate.sequence != sequence {
            return Err(format!("its certificate is for sequence number {}", certificate.sequence));
        }
        let certificate = authenticator.verify_committed(certificate).map_err(|error| format!("its certificate fails: {error}"))?;
        let body = match body.map(|body| authenticator.verify_body(body)) {
            None if certificate.digest == NULL_DIGEST => None,
            Some(Proposal::Valid(batch)) if batch.digest() == certificate.digest => Some(batch),
            _ => return Err("it is not the batch that its certificate names".to_owned()),
        };
        Ok(Self { certificate, body })
    }

    pub fn ordered(&self) -> Ordered {
        Ordered { view: View(0), sequence: self.certificate.sequence, body: self.body.clone() }
    }

    /// The journal records from which a replica executes the batch.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let body = self.body.as_ref().map(|body| Record::Body(body.bytes().clone()));
        body.into_iter().chain([Record::Committed((*self.certificate).clone())])
    }
}
