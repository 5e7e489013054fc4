//! Reads from a client certificate who holds it.

use pbft_crypto::Digest;
use pbft_message::codec;
use std::collections::BTreeSet;
use x509_cert::der::asn1::OctetString;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{self, Decode, Encode};
use x509_cert::ext::pkix::name::DirectoryString;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, SubjectAltName};
use x509_cert::name::Name;
use x509_cert::{Certificate, TbsCertificate};

/// The holder of a verified client certificate. A renewal by the same authority changes nothing here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The subject's common names, in the certificate's order.
    pub common_names: Vec<String>,
    /// The digest of the whole subject and of the alternative names.
    pub names: Digest,
    /// The digest of the issuer's name and key identifier. Holders whose `names` are equal may be different callers if this differs.
    pub origin: Digest,
}

impl Holder {
    pub fn of(certificate: &[u8]) -> Self {
        // The verifier accepts some certificates whose names this parser cannot read. Each of those is a caller of its own.
        let whole = Digest::of("pbft certificate", &[certificate]);
        let parsed = Certificate::from_der(certificate).ok();
        let fields = parsed.as_ref().map(Certificate::tbs_certificate);
        let common_names = fields.and_then(|fields| common_names(fields).ok()).unwrap_or_default();
        let has_common_name = common_names.iter().any(|name| !name.is_empty());
        let (names, origin) = fields.and_then(|fields| names_and_origin(fields, has_common_name).ok()).unwrap_or((whole, whole));
        Self { common_names, names, origin }
    }

    /// The store's user. As in etcd, it is the last common name: a directory's `CN=Users` comes before `CN=alice`.
    pub fn user(&self) -> Option<&String> {
        self.common_names.last()
    }
}

fn common_names(fields: &TbsCertificate) -> der::Result<Vec<String>> {
    let attributes = fields.subject().iter().filter(|attribute| attribute.oid == COMMON_NAME);
    attributes.map(|attribute| DirectoryString::try_from(&attribute.value).map(String::from)).collect()
}

/// The key log stores digests of these two, so what they cover must not change.
fn names_and_origin(fields: &TbsCertificate, has_common_name: bool) -> der::Result<(Digest, Digest)> {
    // A renewal may list them in another order.
    let mut alternative_names = BTreeSet::new();
    if let Some((_, SubjectAltName(names))) = fields.get_extension()? {
        alternative_names = names.iter().map(Encode::to_der).collect::<der::Result<_>>()?;
    }
    let names = codec::encode(&(attributes(fields.subject()), &alternative_names));

    let authority = fields.get_extension::<AuthorityKeyIdentifier>()?;
    let authority_key = authority.as_ref().and_then(|(_, authority)| authority.key_identifier.as_ref()).map(OctetString::as_bytes);
    // A subject such as `O=Example` fits many callers, and then only their keys tell them apart.
    let is_nameless = !has_common_name && alternative_names.is_empty();
    let own_key = is_nameless.then(|| fields.subject_public_key_info().subject_public_key.raw_bytes());
    let origin = codec::encode(&(attributes(fields.issuer()), authority_key, own_key));

    Ok((Digest::of("pbft certificate names", &[&names]), Digest::of("pbft certificate origin", &[&origin])))
}

/// The type and the value of each part of a name. The kind of string is left out, because a renewal may choose another.
fn attributes(name: &Name) -> Vec<(&[u8], &[u8])> {
    name.iter().map(|attribute| (attribute.oid.as_bytes(), attribute.value.value())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    #[test]
    fn the_user_is_the_last_common_name() {
        let user = |name: &str| {
            let file = format!("{}/../cli/tests/cli/gateway/tls/callers/{name}.pem", env!("CARGO_MANIFEST_DIR"));
            Holder::of(&CertificateDer::from_pem_file(file).unwrap()).user().cloned()
        };
        assert_eq!(["alice", "bob", "shop"].map(user), [Some("alice".to_owned()), Some("bob".to_owned()), None]);
    }
}
